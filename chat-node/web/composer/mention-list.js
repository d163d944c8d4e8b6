// The autocomplete list of nicks and display names that opens when the user types “@” in the message field.

import { nameNode } from '../accounts/name-view.js';
import { MemberSearch } from '../channels/member-search.js';
import { h, tint } from '../dom.js';
import { byId } from '../elements.js';
import { matchingCandidates, mentionCandidates, typedMention } from './mention-candidates.js';

/** @import { Session, State } from '../types.js' */
/** @import { Candidate } from './mention-candidates.js' */

const MAX_OPTIONS = 6;
const CLOSING_KEYS = ['Escape', 'ArrowLeft', 'ArrowRight', 'Home', 'End'];

export class MentionList {
  #session;
  #search;
  #field;
  #replace;
  #list = byId('mentions');
  /** @type {Candidate[]} */
  #options = [];
  #selected = 0;
  /** Whether the user is typing a mention, even if nothing matches it yet. */
  #isActive = false;
  /** @type {unknown[]} The parts of the state from which the options were last computed. */
  #inputs = [];

  /**
   * @param {Session} session
   * @param {HTMLTextAreaElement} field
   * @param {(text: string, caret: number) => void} replace Sets the text of the field.
   */
  constructor(session, field, replace) {
    this.#session = session;
    this.#search = new MemberSearch(session);
    this.#field = field;
    this.#replace = replace;
    field.addEventListener('blur', () => this.close());
    field.addEventListener('click', () => this.close());
    // Keep the focus in the field, so that a phone's on-screen keyboard stays open.
    this.#list.addEventListener('mousedown', (event) => event.preventDefault());
  }

  /** Suggests names for the mention at the caret. In an on-demand channel, the server's matches are added later. */
  update() {
    this.#isActive = this.#typedPrefix() !== undefined;
    this.#suggest();
    this.#search.start(this.#session.state().active, this.#typedPrefix() ?? '', () => {
      this.#suggest(this.#options[this.#selected]?.name);
    });
  }

  /**
   * Updates the options when members or their display names arrive, which takes a while after a channel is opened.
   * @param {State} state
   */
  render({ buffers, active, profiles }) {
    const buffer = buffers.get(active);
    const inputs = [buffer?.members, buffer?.absent, profiles];
    const hasChanged = inputs.some((input, index) => input !== this.#inputs[index]);
    this.#inputs = inputs;
    if (this.#isActive && hasChanged) this.#suggest(this.#options[this.#selected]?.name);
  }

  close() {
    this.#isActive = false;
    this.#search.cancel();
    this.#options = [];
    this.#draw();
  }

  /**
   * Handles a key press. Returns whether the list consumed the event.
   * @param {KeyboardEvent} event
   */
  handleKey({ key, shiftKey }) {
    const count = this.#options.length;
    if (count === 0 && CLOSING_KEYS.includes(key)) this.close();
    if (count === 0 || shiftKey) return false;
    if (key === 'ArrowUp' || key === 'ArrowDown') {
      this.#selected = (this.#selected + (key === 'ArrowUp' ? count - 1 : 1)) % count;
      this.#draw();
    } else if (key === 'Enter' || key === 'Tab') {
      this.#choose(this.#options[this.#selected].name);
    } else {
      if (CLOSING_KEYS.includes(key)) this.close();
      return key === 'Escape';
    }
    return true;
  }

  /** @param {string} [selectedName] The option that stays selected if it is still suggested. */
  #suggest(selectedName) {
    const typed = this.#typedPrefix();
    const candidates = typed === undefined ? [] : mentionCandidates(this.#session.state());
    this.#options = matchingCandidates(candidates, typed ?? '').slice(0, MAX_OPTIONS);
    const selected = this.#options.findIndex(({ name }) => name === selectedName);
    this.#selected = Math.max(selected, 0);
    this.#draw();
  }

  /** Returns the text between the “@” and the caret, or undefined if the caret is not in a mention. */
  #typedPrefix() {
    return typedMention(this.#field.value.slice(0, this.#field.selectionStart));
  }

  /** @param {string} nick */
  #choose(nick) {
    const { value, selectionStart: caret } = this.#field;
    const typed = this.#typedPrefix();
    const before = `${value.slice(0, typed === undefined ? caret : caret - typed.length - 1)}@${nick} `;
    this.close();
    this.#replace(before + value.slice(caret).replace(/^ /, ''), before.length);
  }

  #draw() {
    const options = this.#options.map(({ name, displayName, note, isBroadcast }, at) =>
      h(
        'li',
        {
          id: `mention-${at}`,
          role: 'option',
          class: 'option',
          'aria-selected': String(at === this.#selected),
          onclick: () => this.#choose(name),
        },
        h('span', { class: `option-name ${isBroadcast ? '' : tint(name)}` }, isBroadcast ? `@${name}` : nameNode(name, displayName)),
        note === '' ? null : h('span', { class: 'option-note' }, note),
      ),
    );
    this.#list.replaceChildren(...options);
    this.#list.hidden = options.length === 0;
    if (options.length > 0) this.#field.setAttribute('aria-activedescendant', `mention-${this.#selected}`);
    else this.#field.removeAttribute('aria-activedescendant');
  }
}
