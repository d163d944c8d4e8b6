// Completes the word at the caret when the user presses Tab, and cycles through the choices.

import { MemberSearch } from '../channels/member-search.js';
import { completions } from '../completion.js';
import { completionCandidates } from './mention-candidates.js';

/** @import { Session } from '../types.js' */
/** @typedef {{ text: string, caret: number }} FieldContent */
/**
 * The completions of one word. `current` is the choice in the field, or `original` if none has been applied.
 * @typedef {{ original: FieldContent, current: FieldContent, choices: FieldContent[] }} Cycle
 */

export class TabCompletion {
  #session;
  #search;
  #field;
  #replace;
  #offerDisplayNames;
  /** @type {Cycle | null} */
  #cycle = null;

  /**
   * @param {Session} session
   * @param {{ value: string, selectionStart: number }} field
   * @param {(text: string, caret: number) => void} replace Sets the text of the field.
   * @param {() => boolean} offerDisplayNames Lets the user pick among the display names that match. Returns whether any do.
   */
  constructor(session, field, replace, offerDisplayNames = () => false) {
    this.#offerDisplayNames = offerDisplayNames;
    this.#session = session;
    this.#search = new MemberSearch(session);
    this.#field = field;
    this.#replace = replace;
  }

  /**
   * Applies the next or the previous choice. In an on-demand channel, the server's matches are added to the choices
   * when they arrive. Returns false if there is nothing to complete, which leaves the Tab key to the browser.
   * @param {1 | -1} step
   */
  complete(step) {
    const running = this.#cycle && this.#isInField(this.#cycle) ? this.#cycle : null;
    if (!running && step > 0 && this.#offerDisplayNames()) return true;
    const cycle = running ?? this.#startCycle(step);
    this.#advance(cycle, step);
    return cycle.choices.length > 0 || this.#search.isPending;
  }

  /** Ends the cycle, because the user has edited the text or opened another conversation. */
  reset() {
    this.#cycle = null;
    this.#search.cancel();
  }

  /** @param {1 | -1} step */
  #startCycle(step) {
    const original = { text: this.#field.value, caret: this.#field.selectionStart };
    const findChoices = () => completions(original.text, original.caret, completionCandidates(this.#session.state()));
    /** @type {Cycle} */
    const cycle = { original, current: original, choices: findChoices() };
    const addMatches = () => {
      cycle.choices = findChoices();
      if (cycle.current === original && this.#isInField(cycle) && !this.#offerDisplayNames()) this.#advance(cycle, step);
    };
    const word = original.text.slice(0, original.caret).split(/\s/).at(-1) ?? '';
    const isSearching = this.#search.start(this.#session.state().active, word.replace(/^@/, ''), addMatches, { delayMs: 0 });
    // An empty cycle is retained after a search, so that the next Tab moves the focus instead of searching again.
    this.#cycle = isSearching || cycle.choices.length > 0 ? cycle : null;
    return cycle;
  }

  /**
   * @param {Cycle} cycle
   * @param {1 | -1} step
   */
  #advance(cycle, step) {
    const { choices, current } = cycle;
    if (choices.length === 0) return;
    const index = choices.findIndex(({ text }) => text === current.text);
    const isFirstStep = current === cycle.original || index < 0;
    const firstIndex = step > 0 ? 0 : choices.length - 1;
    cycle.current = choices[isFirstStep ? firstIndex : (index + step + choices.length) % choices.length];
    this.#replace(cycle.current.text, cycle.current.caret);
  }

  /** @param {Cycle} cycle */
  #isInField({ current }) {
    return this.#field.value === current.text && this.#field.selectionStart === current.caret;
  }
}
