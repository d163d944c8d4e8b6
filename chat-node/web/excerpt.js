// An excerpt: old messages around one that the user has jumped to. It is shown instead of the open conversation's
// items until it reaches them, or the user goes back to the present. Pure functions.

import { withBuffer } from './conversations.js';
import { lineItem } from './message-items.js';
import { shownItems, withoutRedacted } from './shown-items.js';
import { mergeHistory } from './timeline.js';

/** @import { Buffer, Item, Line, Shown, State } from './types.js' */

/** @type {WeakMap<Item[], { present: Item[], items: Item[] }>} */
const joined = new WeakMap();

/**
 * What the log shows.
 * @param {State} state
 * @returns {Shown[]}
 */
export function visibleItems({ buffers, active, excerpt }) {
  const present = buffers.get(active)?.items ?? [];
  if (!excerpt || excerpt.items.length === 0) return shownItems(present);
  let known = joined.get(excerpt.items);
  if (known?.present !== present) {
    // Old messages can be corrected, deleted and reacted to today.
    const ids = new Set(excerpt.items.map(({ msgid }) => msgid));
    const isAboutThem = (/** @type {Item} */ item) =>
      item.kind === 'reaction' || item.kind === 'redaction' || item.replaces?.some((msgid) => ids.has(msgid));
    known = { present, items: [...excerpt.items, ...present.filter(isAboutThem)] };
    joined.set(excerpt.items, known);
  }
  return shownItems(known.items);
}

/**
 * @param {State} state
 * @returns {State}
 */
export function withExcerptRequest(state) {
  return { ...state, excerpt: { items: [], hasOlder: true, hasNewer: true, ...state.excerpt, loading: true } };
}

/**
 * @param {State} state
 * @param {{ direction: string, messages: Line[], now: number }} page
 * @returns {State}
 */
export function withExcerptPage(state, { direction, messages, now }) {
  const { excerpt, active } = state;
  const present = state.buffers.get(active)?.items;
  if (!excerpt || !present) return state;
  const page = messages.map((message) => lineItem(state, message, now)).filter(({ msgid }) => msgid);
  const merged = mergeHistory(excerpt.items, page);
  const items = withoutRedacted(merged, [...merged, ...present]);
  const ids = new Set(present.map(({ msgid }) => msgid));
  if (items.some(({ msgid }) => ids.has(msgid))) {
    const connect = (/** @type {Buffer} */ buffer) => ({ ...buffer, items: mergeHistory(buffer.items, items) });
    return { ...withBuffer(state, active, connect), excerpt: null };
  }
  const isEnd = merged === excerpt.items;
  const hasOlder = excerpt.hasOlder && !(isEnd && direction === 'BEFORE');
  const hasNewer = excerpt.hasNewer && !(isEnd && direction === 'AFTER');
  return { ...state, excerpt: { items, loading: false, hasOlder, hasNewer } };
}

/**
 * @param {State} state
 * @returns {State}
 */
export function withoutExcerpt(state) {
  return state.excerpt || state.jump ? { ...state, excerpt: null, jump: null } : state;
}
