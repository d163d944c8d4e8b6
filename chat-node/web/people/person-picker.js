// The dialog in which the user picks the account that a typed name refers to.

import { setText } from '../dom.js';
import { byId, dialogById } from '../elements.js';
import { addArrowNavigation, personItem } from './person-list.js';

/** @import { Choice, Question } from './resolver.js' */

const MAX_CANDIDATES = 50;

export class PersonPicker {
  #dialog = dialogById('pick-dialog');
  /** @type {Choice | null} The answer to the current question so far, or null if there is no question. */
  #choice = null;

  constructor() {
    addArrowNavigation(this.#dialog);
    byId('pick-keep').addEventListener('click', () => this.#choose('keep'));
  }

  /**
   * Resolves to the user's choice. A question is cancelled if another one is open, or if the user has left the chat.
   * @param {Question} question
   * @returns {Promise<Choice>}
   */
  async ask({ typed, candidates, mayKeep }) {
    if (this.#choice !== null || byId('room').hidden) return 'cancel';
    this.#choice = 'cancel';
    setText(byId('pick-name'), typed);
    byId('pick-list').replaceChildren(...candidates.slice(0, MAX_CANDIDATES).map((person) => personItem(person, () => this.#choose(person))));
    byId('pick-keep').hidden = !mayKeep;
    this.#dialog.showModal();
    // No candidate has the focus, so that pressing Enter twice picks nobody.
    byId('pick-title').focus();
    await new Promise((resolve) => this.#dialog.addEventListener('close', resolve, { once: true }));
    for (const id of ['pick-name', 'pick-list']) byId(id).replaceChildren();
    const choice = this.#choice;
    this.#choice = null;
    return choice;
  }

  /** @param {Choice} choice */
  #choose(choice) {
    this.#choice = choice;
    this.#dialog.close();
  }
}
