// The autocomplete list of nicks and display names that opens when the user types “@” in the message field.

import { nameNode } from '../accounts/name-view.js';
import { MemberSearch } from '../channels/member-search.js';
import { h, tint } from '../dom.js';
import { byId } from '../elements.js';
import { OptionList } from '../option-list.js';
import { defaultOption, stepOption } from '../people/matching.js';
import { mentionCandidates, mentionOptions, typedDisplayName, typedMention } from './mention-candidates.js';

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
  #optionList;
  /** @type {Candidate[]} */
  #options = [];
  /** The name of the option that the user has selected with the keyboard, or an empty string. */
  #selectedName = '';
  /** @type {string | undefined} The text without an at sign for which Tab has opened the list. */
  #completedText;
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
    this.#optionList = new OptionList(field, this.#list, (index) => this.#choose(this.#options[index].name));
    field.addEventListener('blur', () => this.close());
    field.addEventListener('click', () => this.close());
    // Keep the focus in the field, so that a phone's on-screen keyboard stays open.
    this.#list.addEventListener('mousedown', (event) => event.preventDefault());
  }

  /** Suggests names for the mention at the caret. In an on-demand channel, the server's matches are added later. */
  update() {
    this.#completedText = undefined;
    this.#selectedName = '';
    const typed = this.#typedPrefix();
    this.#isActive = typed !== undefined;
    this.#suggest();
    const isOrdinaryText = typed?.includes(' ') && this.#options.length === 0;
    this.#search.start(this.#session.state().active, isOrdinaryText ? '' : (typed ?? ''), () => this.#suggest());
  }

  /** Opens the list for a display name before the caret that has no at sign. Returns whether there is one. */
  offerDisplayNames() {
    const before = this.#field.value.slice(0, this.#field.selectionStart);
    this.#completedText = typedDisplayName(before, mentionCandidates(this.#session.state()));
    if (this.#completedText !== undefined) this.#suggest();
    return this.#options.length > 0;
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
    if (this.#isActive && hasChanged) this.#suggest();
  }

  close() {
    this.#isActive = false;
    this.#completedText = undefined;
    this.#selectedName = '';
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
    const isChoosing = key === 'Enter' || key === 'Tab';
    if (key === 'ArrowUp' || key === 'ArrowDown' || (isChoosing && this.#selected < 0)) {
      this.#selectedName = this.#options[stepOption(this.#selected, key === 'ArrowUp' ? -1 : 1, count)].name;
      this.#draw();
    } else if (isChoosing) {
      this.#choose(this.#options[this.#selected].name);
    } else {
      if (CLOSING_KEYS.includes(key)) this.close();
      return key === 'Escape';
    }
    return true;
  }

  /** The index of the selected option, or -1. */
  get #selected() {
    const index = this.#options.findIndex(({ name }) => name === this.#selectedName);
    return index >= 0 ? index : defaultOption(this.#options, this.#typedPrefix() ?? '');
  }

  #suggest() {
    const typed = this.#typedPrefix();
    const candidates = typed === undefined ? [] : mentionCandidates(this.#session.state());
    this.#options = mentionOptions(candidates, typed ?? '').slice(0, MAX_OPTIONS);
    this.#draw();
  }

  /** Returns the text between the “@” and the caret, or undefined if the caret is not in a mention. */
  #typedPrefix() {
    return this.#completedText ?? typedMention(this.#field.value.slice(0, this.#field.selectionStart));
  }

  /** @param {string} nick */
  #choose(nick) {
    const { value, selectionStart: caret } = this.#field;
    const typed = this.#typedPrefix();
    const sign = this.#completedText === undefined ? '@' : '';
    const before = `${value.slice(0, typed === undefined ? caret : caret - typed.length - sign.length)}${sign}${nick} `;
    this.close();
    this.#replace(before + value.slice(caret).replace(/^ /, ''), before.length);
  }

  #draw() {
    const options = this.#options.map(({ name, displayName, note, isBroadcast }) => ({
      key: isBroadcast ? `@${name}` : name,
      content: [
        h('span', { class: `option-name ${isBroadcast ? '' : tint(name)}` }, isBroadcast ? `@${name}` : nameNode(name, displayName)),
        note === '' ? null : h('span', { class: 'option-note' }, note),
      ],
    }));
    this.#list.hidden = options.length === 0;
    this.#optionList.draw(options, this.#selected);
  }
}
