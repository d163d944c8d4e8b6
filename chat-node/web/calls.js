// Decides which messages call the user: unread mentions, direct messages and invitations. No DOM.

import { isMuted } from './preferences.js';
import { isForUser, unreadItems } from './unread.js';

/** @import { Buffer, Shown, State } from './types.js' */
/** @typedef {(key: () => string | undefined, buffer: Buffer, item: Shown) => () => void} Show Returns how to take it back. */

/** Each conversation has at most one call, that of its newest message. */
export class Calls {
  #show;
  /** @type {Map<symbol, { key: string, time: number, close: (() => void) | null }>} The last call of each. */
  #last = new Map();
  /** @type {State['buffers']} */
  #buffers = new Map();

  /** @param {Show} show */
  constructor(show) {
    this.#show = show;
  }

  /** @param {State} state */
  update(state) {
    this.#buffers = state.buffers;
    const ids = new Set([...state.buffers.values()].map(({ id }) => id));
    for (const [id, call] of this.#last) {
      if (ids.has(id)) continue;
      call.close?.();
      this.#last.delete(id);
    }
    for (const [key, buffer] of state.buffers) this.#updateOne(state, key, buffer);
  }

  /**
   * @param {State} state
   * @param {string} key
   * @param {Buffer} buffer
   */
  #updateOne(state, key, buffer) {
    const { id } = buffer;
    // A correction calls nobody, and takes back the call that shows the earlier text.
    const isCall = (/** @type {Shown} */ item) => item.live && !item.replaces && isForUser(buffer, item);
    const unread = buffer.mentions > 0 ? unreadItems(buffer).filter(isCall) : [];
    const last = this.#last.get(id);
    if (last?.close && (isMuted(state, key) || !unread.some((item) => item.key === last.key))) {
      last.close();
      last.close = null;
    }
    const item = unread.at(-1);
    // A replay may go on to say that the message was deleted, or read elsewhere.
    if (!item || state.status.phase !== 'online' || (last && item.time <= last.time)) return;
    last?.close?.();
    const keyNow = () => [...this.#buffers].find(([, each]) => each.id === id)?.[0];
    const close = isMuted(state, key) ? null : this.#show(keyNow, buffer, item);
    this.#last.set(id, { key: item.key, time: item.time, close });
  }
}
