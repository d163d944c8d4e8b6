// Whether Enter sends a message or begins a new line. A keyboard on the screen has no Shift+Enter. No DOM.

/** Browsers do not tell whether a keyboard is attached, but one on the screen lacks these keys. */
const HARDWARE_KEYS = new Set(['Tab', 'Escape', 'Control', 'Alt', 'Meta']);

/** @typedef {Pick<KeyboardEvent, 'key' | 'shiftKey' | 'ctrlKey' | 'metaKey' | 'altKey'>} Key */

export class EnterKey {
  #touch;
  #hasKeyboard = false;

  /** @param {{ matches: boolean }} touch Whether the main pointer is a finger. */
  constructor(touch) {
    this.#touch = touch;
  }

  get sendsAlone() {
    return this.#hasKeyboard || !this.#touch.matches;
  }

  /** @param {Key} event Any key that is pressed on the page. */
  note({ key }) {
    this.#hasKeyboard ||= HARDWARE_KEYS.has(key);
  }

  /** @param {Key} event */
  sends({ key, shiftKey, ctrlKey, metaKey, altKey }) {
    return key === 'Enter' && !shiftKey && !altKey && (ctrlKey || metaKey || this.sendsAlone);
  }
}
