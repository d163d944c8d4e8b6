// What is unread in a conversation, and where its “New” line is. Both follow from one time. Pure functions.

import { lastMessageTime } from './read-markers.js';
import { isMessage, shownItems } from './shown-items.js';

/** @import { Buffer, Item } from './types.js' */

/** History is loaded back to the read marker until this many messages are unread, or `MAX_CATCH_UP_LINES` are there. */
const MAX_UNREAD = 999;
const MAX_CATCH_UP_LINES = 2_000;

/**
 * The time after which messages are unread; null if nothing tells.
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
 * The number for a badge.
 * @param {Buffer} buffer
 */
export function unreadLabel({ unread, moreUnread }) {
  return unread > MAX_UNREAD ? `${MAX_UNREAD}+` : `${unread}${moreUnread ? '+' : ''}`;
}

/**
 * Counts anew, after something other than a new message has changed what is unread.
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
    moreUnread: buffer.moreUnread && lacksUnread(buffer, readTime(buffer)),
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
 * The conversation has come into view.
 * @param {Buffer} buffer
 */
export function markOpened(buffer) {
  return markRead({ ...buffer, marker: buffer.unread > 0 || buffer.catchingUp ? readTime(buffer) : null });
}

/**
 * Takes the read marker of the server, or null if it has none.
 * @param {Buffer} buffer
 * @param {number | null} time
 * @param {boolean} isShown
 * @returns {Buffer}
 */
export function withReadMarker(buffer, time, isShown) {
  // All that somebody wrote to the user is new until it is read.
  if (time === null) return buffer.kind === 'direct' && readTime(buffer) === null ? { ...buffer, readUpTo: 0 } : buffer;
  if (time <= buffer.toldUpTo) return buffer;
  if (time <= (buffer.readUpTo ?? 0)) return { ...buffer, toldUpTo: time };
  const marker = isShown && buffer.catchingUp ? time : buffer.marker;
  return recount({ ...buffer, toldUpTo: time, readUpTo: time, marker }, isShown);
}

/**
 * Counts after a page of history. The conversation is `catchingUp` while the next page may have more that is unread.
 * @param {Buffer} buffer
 * @param {boolean} isShown
 * @returns {Buffer}
 */
export function afterHistory(buffer, isShown) {
  if (isShown && !buffer.catchingUp) return markRead(buffer);
  const since = (isShown ? buffer.marker : null) ?? readTime(buffer);
  const unread = unreadItems(buffer, since).length;
  const lacks = lacksUnread(buffer, since);
  const catchingUp = lacks && unread <= MAX_UNREAD && newestRun(buffer).lines.length < MAX_CATCH_UP_LINES;
  const marker = isShown && (catchingUp || unread > 0) ? since : null;
  return recount({ ...buffer, catchingUp, marker, moreUnread: lacks && !catchingUp }, isShown);
}

/**
 * The stored lines that reach the present without a gap, and the gap before them if there is one.
 * @param {Buffer} buffer
 */
export function newestRun({ items }) {
  const at = items.findLastIndex((item) => item.kind === 'gap');
  /** @type {Item | undefined} */
  const gap = items[at];
  return { gap, lines: items.slice(at + 1).filter((item) => item.msgid) };
}

/**
 * Whether history may have messages after this time that the page has not loaded.
 * @param {Buffer} buffer
 * @param {number | null} since
 */
function lacksUnread(buffer, since) {
  const { gap, lines } = newestRun(buffer);
  return since !== null && lines.length > 0 && lines[0].time > since && (gap ? !gap.final : buffer.end === '');
}
