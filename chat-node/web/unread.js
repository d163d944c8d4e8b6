// Computes a conversation's unread counts and the position of its “New” divider from its read time. Pure
// functions.

import { lastMessageTime } from './read-markers.js';
import { isMessage, shownItems } from './shown-items.js';

/** @import { Buffer, Item } from './types.js' */

/**
 * Maximum unread count. Loading history back to the read marker stops beyond this count, or at
 * `MAX_CATCH_UP_LINES` lines.
 */
const MAX_UNREAD = 999;
const MAX_CATCH_UP_LINES = 2_000;

/**
 * Returns the time after which messages count as unread, or null if it is unknown.
 * @param {Buffer} buffer
 */
export function readTime({ readUpTo, countsFrom }) {
  return readUpTo ?? countsFrom;
}

/** @param {Item} item */
export function isCounted(item) {
  return (isMessage(item) || Boolean(item.channel)) && !item.self && !item.ignored;
}

/**
 * @param {Pick<Buffer, 'kind'>} buffer
 * @param {Item} item
 */
export function isForUser({ kind }, item) {
  return Boolean(item.mention || item.channel) || (kind === 'direct' && item.kind !== 'notice');
}

/**
 * @param {Buffer} buffer
 * @param {number | null} since
 */
export function unreadItems(buffer, since = readTime(buffer)) {
  return since === null ? [] : shownItems(buffer.items).filter((item) => isCounted(item) && item.time > since);
}

/**
 * Returns the text of the unread badge, such as `12` or `999+`.
 * @param {Buffer} buffer
 */
export function unreadLabel({ unread, moreUnread }) {
  return unread > MAX_UNREAD ? `${MAX_UNREAD}+` : `${unread}${moreUnread ? '+' : ''}`;
}

/**
 * Recomputes the unread and mention counts. Needed after any change other than the arrival of a new message.
 * @param {Buffer} buffer
 * @param {boolean} isShown
 * @returns {Buffer}
 */
export function recount(buffer, isShown) {
  if (isShown) return markRead(buffer);
  const unread = unreadItems(buffer);
  return {
    ...buffer,
    unread: unread.length,
    mentions: unread.filter((item) => isForUser(buffer, item)).length,
    moreUnread: buffer.moreUnread && mayHaveUnloadedUnread(buffer, readTime(buffer)),
  };
}

/**
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function markRead(buffer) {
  const last = lastMessageTime(buffer);
  const readUpTo = last > (buffer.readUpTo ?? 0) ? last : buffer.readUpTo;
  return { ...buffer, readUpTo, unread: 0, mentions: 0, moreUnread: false };
}

/**
 * Marks a conversation as read when it comes into view, and sets the “New” divider if it had unread messages.
 * @param {Buffer} buffer
 */
export function markOpened(buffer) {
  return markRead({ ...buffer, marker: buffer.unread > 0 || buffer.catchingUp ? readTime(buffer) : null });
}

/**
 * Applies the server's read marker. `time` is null if the server has no marker for the conversation.
 * @param {Buffer} buffer
 * @param {number | null} time
 * @param {boolean} isShown
 * @returns {Buffer}
 */
export function withReadMarker(buffer, time, isShown) {
  // In a direct conversation without a marker, every message is unread.
  if (time === null) return buffer.kind === 'direct' && readTime(buffer) === null ? { ...buffer, readUpTo: 0 } : buffer;
  if (time <= buffer.toldUpTo) return buffer;
  if (time <= (buffer.readUpTo ?? 0)) return { ...buffer, toldUpTo: time };
  const marker = isShown && buffer.catchingUp ? time : buffer.marker;
  return recount({ ...buffer, toldUpTo: time, readUpTo: time, marker }, isShown);
}

/**
 * Updates the unread counts after a page of history. `catchingUp` stays set while the next page may contain
 * more unread messages.
 * @param {Buffer} buffer
 * @param {boolean} isShown
 * @returns {Buffer}
 */
export function afterHistory(buffer, isShown) {
  if (isShown && !buffer.catchingUp) return markRead(buffer);
  const since = (isShown ? buffer.marker : null) ?? readTime(buffer);
  const unread = unreadItems(buffer, since).length;
  const hasMore = mayHaveUnloadedUnread(buffer, since);
  const catchingUp =
    hasMore && unread <= MAX_UNREAD && latestContiguousHistory(buffer).lines.length < MAX_CATCH_UP_LINES;
  const marker = isShown && (catchingUp || unread > 0) ? since : null;
  return recount({ ...buffer, catchingUp, marker, moreUnread: hasMore && !catchingUp }, isShown);
}

/**
 * Returns the stored lines after the last history gap, and that gap if there is one.
 * @param {Buffer} buffer
 */
export function latestContiguousHistory({ items }) {
  const at = items.findLastIndex((item) => item.kind === 'gap');
  /** @type {Item | undefined} */
  const gap = items[at];
  return { gap, lines: items.slice(at + 1).filter((item) => item.msgid) };
}

/**
 * Returns whether history may contain messages after `since` that are not loaded.
 * @param {Buffer} buffer
 * @param {number | null} since
 */
function mayHaveUnloadedUnread(buffer, since) {
  const { gap, lines } = latestContiguousHistory(buffer);
  return since !== null && lines.length > 0 && lines[0].time > since && (gap ? !gap.final : buffer.end === '');
}
