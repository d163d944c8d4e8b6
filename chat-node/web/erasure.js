// Removes erased messages from the page. The server names only their conversation, so the page drops all that it
// has of it and loads it again. Pure functions.

import { SERVER, isInView, keyOf, withBuffer } from './conversations.js';
import { withoutExcerpt } from './excerpt.js';
import { withoutHits } from './search.js';
import { recount } from './unread.js';

/** @import { Buffer, Message, State } from './types.js' */

/**
 * The channel or nick that this line names if it reports an erasure, else an empty string.
 * @param {Message} message
 */
export function erasedTarget({ command, params }) {
  return command === 'NOTE' && params[0] === 'CHATHISTORY' && params[1] === 'ERASED' ? (params[2] ?? '') : '';
}

/**
 * Empties a conversation but for the unsent messages, and marks it as `reloading`.
 * @param {State} state
 * @param {string} key
 * @returns {State}
 */
export function withoutErased(state, key) {
  if (key === SERVER) return state;
  const left = withoutHits(key === state.active ? withoutExcerpt(state) : state, (hit) => keyOf(hit.conversation) === key);
  const next = withBuffer(left, key, (/** @type {Buffer} */ buffer) => ({
    ...buffer,
    items: buffer.items.filter((item) => item.state !== undefined && item.state !== 'acknowledged'),
    reloading: true,
    loading: '',
    end: '',
    unread: 0,
    mentions: 0,
    marker: null,
  }));
  // Notices of people without a conversation are among the server's messages.
  return withBuffer(next, SERVER, (/** @type {Buffer} */ buffer) => {
    const items = buffer.items.filter((item) => keyOf(item.from ?? '') !== key);
    return items.length === buffer.items.length ? buffer : recount({ ...buffer, items }, isInView(state, SERVER));
  });
}
