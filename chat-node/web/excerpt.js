// Manages the excerpt: a window of old messages around a message that the user has jumped to. The excerpt
// replaces the active conversation's items until it overlaps them or the user returns to the latest messages.
// Pure functions.

import { withBuffer } from './conversations.js';
import { lineItem } from './message-items.js';
import { shownItems, withoutRedacted } from './shown-items.js';
import { mergeHistory } from './timeline.js';

/** @import { Buffer, Item, Line, Shown, State } from './types.js' */

/**
 * Caches an excerpt's items combined with the corrections, reactions and redactions from the live buffer.
 * @type {WeakMap<Item[], { present: Item[], items: Item[] }>}
 */
const combinedItemsCache = new WeakMap();

/**
 * Returns the items to display in the message log: the excerpt if there is one, otherwise the active
 * conversation.
 * @param {State} state
 * @returns {Shown[]}
 */
export function visibleItems({ buffers, active, excerpt }) {
  const present = buffers.get(active)?.items ?? [];
  if (!excerpt || excerpt.items.length === 0) return shownItems(present);
  let cached = combinedItemsCache.get(excerpt.items);
  if (cached?.present !== present) {
    // Recent events can correct, delete or react to the old messages in the excerpt.
    const ids = new Set(excerpt.items.map(({ msgid }) => msgid));
    const affectsExcerpt = (/** @type {Item} */ item) =>
      item.kind === 'reaction' || item.kind === 'redaction' || item.replaces?.some((msgid) => ids.has(msgid));
    cached = { present, items: [...excerpt.items, ...present.filter(affectsExcerpt)] };
    combinedItemsCache.set(excerpt.items, cached);
  }
  return shownItems(cached.items);
}

/**
 * @param {State} state
 * @returns {State}
 */
export function withExcerptRequest(state) {
  return { ...state, excerpt: { items: [], hasOlder: true, hasNewer: true, ...state.excerpt, loading: true } };
}

/**
 * Merges a page of history into the excerpt. Once the excerpt overlaps the conversation's loaded items, it is
 * merged into them and closed.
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
