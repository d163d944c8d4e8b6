// Removes erased messages from the page. The server names only their conversation, so the page drops all that it
// has of it and loads it again. Pure functions.

import { SERVER, isInView, keyOf, withBuffer } from './conversations.js';
import { withoutExcerpt } from './excerpt.js';
import { withoutHits } from './search.js';
import { newestRun, recount } from './unread.js';

/** @import { Buffer, Item, Message, State } from './types.js' */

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
  const left = withoutHits(
    key === state.active ? withoutExcerpt(state) : state,
    (hit) => keyOf(hit.conversation) === key,
  );
  const next = withBuffer(left, key, (/** @type {Buffer} */ buffer) => ({
    ...buffer,
    items: buffer.items.filter(isUnsent),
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

/**
 * Drops what is before a gap that the page is not going to fill: it may have been deleted within the gap. Scrolling back
 * loads it again. A gap that the server has reported, with the `oldest` line after it, stays for the user to see.
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function withoutOutdated(buffer) {
  const { gap } = newestRun(buffer);
  if (buffer.catchingUp || !gap || gap.final || gap.oldest) return buffer;
  const end = buffer.items.indexOf(gap);
  return { ...buffer, items: buffer.items.filter((item, at) => at > end || isUnsent(item)), end: '' };
}

/** @param {Item} item */
function isUnsent({ state }) {
  return state !== undefined && state !== 'acknowledged';
}
