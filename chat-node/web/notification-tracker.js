// Decides which messages trigger a notification: unread mentions, direct messages and invitations. No DOM.

import { isMuted } from './preferences.js';
import { isForUser, unreadItems } from './unread.js';

/** @import { Buffer, Shown, State } from './types.js' */
/**
 * Shows a notification, and returns a function that closes it.
 * @typedef {(key: () => string | undefined, buffer: Buffer, item: Shown) => () => void} Show
 */

/** Tracks at most one notification per conversation, for the latest message that qualifies. */
export class NotificationTracker {
  #show;
  /**
   * The latest notification of each conversation, by buffer ID.
   * @type {Map<symbol, { key: string, time: number, close: (() => void) | null }>}
   */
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
    for (const [id, notification] of this.#last) {
      if (ids.has(id)) continue;
      notification.close?.();
      this.#last.delete(id);
    }
    for (const [key, buffer] of state.buffers) this.#updateConversation(state, key, buffer);
  }

  /**
   * @param {State} state
   * @param {string} key
   * @param {Buffer} buffer
   */
  #updateConversation(state, key, buffer) {
    const { id } = buffer;
    // A correction triggers no notification, and closes the notification that shows the earlier text.
    const shouldNotify = (/** @type {Shown} */ item) => item.live && !item.replaces && isForUser(buffer, item);
    const unread = buffer.mentions > 0 ? unreadItems(buffer).filter(shouldNotify) : [];
    const last = this.#last.get(id);
    if (last?.close && (isMuted(state, key) || !unread.some((item) => item.key === last.key))) {
      last.close();
      last.close = null;
    }
    const item = unread.at(-1);
    // Wait until the client is online: the rest of a replay may show that the message was deleted, or read on
    // another device.
    if (!item || state.status.phase !== 'online' || (last && item.time <= last.time)) return;
    last?.close?.();
    const currentKey = () => [...this.#buffers].find(([, each]) => each.id === id)?.[0];
    const close = isMuted(state, key) ? null : this.#show(currentKey, buffer, item);
    this.#last.set(id, { key: item.key, time: item.time, close });
  }
}
