// The half-written messages, one for each conversation. No I/O.

/** @import { State } from './types.js' */

const MAX_STORED = 50;

export class Drafts {
  /** @type {Map<string, string>} By the key of the conversation; a draft outlasts its closing. */
  #texts = new Map();
  /** @type {State['buffers']} */
  #buffers = new Map();

  /** @param {[string, string][]} entries What `entries` has returned. */
  constructor(entries = []) {
    for (const [key, text] of entries) this.set(key, text);
  }

  /** The drafts that were changed last, with their keys. */
  entries() {
    return [...this.#texts].slice(-MAX_STORED);
  }

  /** @param {string} key */
  get(key) {
    return this.#texts.get(key) ?? '';
  }

  /**
   * @param {string} key
   * @param {string} text
   */
  set(key, text) {
    this.#texts.delete(key);
    if (text !== '') this.#texts.set(key, text);
  }

  /** @param {string} key */
  delete(key) {
    this.#texts.delete(key);
  }

  clear() {
    this.#texts.clear();
  }

  /**
   * Moves the drafts of the people who have changed their nick since the last call.
   * @param {State['buffers']} buffers
   * @returns {Map<string, string>} The new keys of their conversations, by the former ones.
   */
  followRenames(buffers) {
    const formerKeys = new Map([...this.#buffers].map(([key, { id }]) => [id, key]));
    this.#buffers = buffers;
    /** @type {Map<string, string>} */
    const renames = new Map();
    for (const [key, { id }] of buffers) {
      const former = formerKeys.get(id) ?? key;
      if (former !== key) renames.set(former, key);
    }
    // All are read first: somebody may have taken the nick that another has just given up.
    const moved = [...renames].map(([former, key]) => ({ key, text: this.get(former) }));
    for (const former of renames.keys()) this.delete(former);
    for (const { key, text } of moved) this.set(key, text);
    return renames;
  }
}
