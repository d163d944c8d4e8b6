// The list of people that an “@” in the message field opens.

import { h, tint } from './dom.js';
import { byId } from './elements.js';
import { fold } from './irc.js';

const MAX_OPTIONS = 6;

export class MentionList {
  #field;
  #replace;
  #list = byId('mentions');
  /** @type {string[]} */
  #nicks = [];
  #selected = 0;

  /**
   * @param {HTMLTextAreaElement} field
   * @param {(text: string, caret: number) => void} replace Sets the text of the field.
   */
  constructor(field, replace) {
    this.#field = field;
    this.#replace = replace;
    field.addEventListener('blur', () => this.close());
    field.addEventListener('click', () => this.close());
    // The field keeps the focus, and a phone its keyboard.
    this.#list.addEventListener('mousedown', (event) => event.preventDefault());
  }

  /** @param {() => string[]} candidates The nicks, best first. */
  update(candidates) {
    const typed = this.#typed();
    const matching = typed === undefined ? [] : candidates().filter((nick) => fold(nick).startsWith(fold(typed)));
    this.#nicks = matching.slice(0, MAX_OPTIONS);
    this.#selected = 0;
    this.#draw();
  }

  close() {
    this.#nicks = [];
    this.#draw();
  }

  /**
   * Returns whether the key was for the list.
   * @param {KeyboardEvent} event
   */
  handleKey({ key, shiftKey }) {
    const count = this.#nicks.length;
    if (count === 0 || shiftKey) return false;
    if (key === 'ArrowUp' || key === 'ArrowDown') {
      this.#selected = (this.#selected + (key === 'ArrowUp' ? count - 1 : 1)) % count;
      this.#draw();
    } else if (key === 'Enter' || key === 'Tab') {
      this.#choose(this.#nicks[this.#selected]);
    } else {
      if (['Escape', 'ArrowLeft', 'ArrowRight', 'Home', 'End'].includes(key)) this.close();
      return key === 'Escape';
    }
    return true;
  }

  /** What follows the “@” of the word before the caret. */
  #typed() {
    return /(?:^|[\s(])@(\S*)$/.exec(this.#field.value.slice(0, this.#field.selectionStart))?.[1];
  }

  /** @param {string} nick */
  #choose(nick) {
    const { value, selectionStart: caret } = this.#field;
    const before = `${value.slice(0, caret - (this.#typed()?.length ?? 0))}${nick} `;
    this.close();
    this.#replace(before + value.slice(caret).replace(/^ /, ''), before.length);
  }

  #draw() {
    const options = this.#nicks.map((nick, at) =>
      h(
        'li',
        {
          id: `mention-${at}`,
          role: 'option',
          class: 'option',
          'aria-selected': String(at === this.#selected),
          onclick: () => this.#choose(nick),
        },
        h('span', { class: `option-name ${tint(nick)}` }, nick),
      ),
    );
    this.#list.replaceChildren(...options);
    this.#list.hidden = options.length === 0;
    if (options.length > 0) this.#field.setAttribute('aria-activedescendant', `mention-${this.#selected}`);
    else this.#field.removeAttribute('aria-activedescendant');
  }
}
