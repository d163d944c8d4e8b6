// Applies the notification rule to a conversation's items: computes the unread counts, the highlights and the
// position of the “New” divider. Pure functions.

import { redactedIds, shownItems } from '../messages/shown-items.js';
import { badgeLevel, canBeUnread, classify, highlights } from '../notifications/notification-rule.js';
import { lastMessageTime } from '../read-markers.js';
import { atHeldMarker, releaseMarker } from './held-marker.js';

/** @import { MessageFacts, Version } from '../notifications/notification-rule.js' */
/** @import { Buffer, Excerpt, Item, Shown, Summary } from '../types.js' */

/**
 * Maximum unread count. Loading history back to the read marker stops beyond this count, or at
 * `MAX_CATCH_UP_LINES` lines.
 */
export const MAX_UNREAD = 999;
const MAX_CATCH_UP_LINES = 2_000;
/** A conversation with more unread messages opens at its latest message, because the divider is several pages back. */
export const MAX_UNREAD_TO_OPEN_AT_DIVIDER = 200;
/** Maximum number of loaded mentions to which the log points when a conversation is opened. */
const MAX_MENTION_IDS = 20;

/**
 * Returns the time after which messages count as unread, or null if it is unknown.
 * @param {Buffer} buffer
 */
export function readTime({ readUpTo, countsFrom }) {
  return readUpTo ?? countsFrom;
}

/** @param {Item} item */
export function isCounted(item) {
  return canBeUnread(factsOf(item));
}

/** @param {Shown} item */
export function isHighlighted(item) {
  return highlights(factsOf(item));
}

/**
 * Classifies an item that has just arrived. Replies and corrections depend on other items, and need a `recount`.
 * @param {Buffer} buffer
 * @param {Item} item
 */
export function classifyArrival({ kind, level, toldUpTo }, item) {
  // Another device may have marked the message as read before it arrived here.
  return classify(factsOf(item), { kind, level, readUpTo: toldUpTo });
}

/**
 * Returns the unread messages, each with the rule's verdict.
 * @param {Buffer} buffer
 * @param {number | null} readUpTo
 */
export function unreadMessages(buffer, readUpTo = readTime(buffer)) {
  if (readUpTo === null) return [];
  const { kind, level, items } = buffer;
  const candidates = shownItems(items).filter((item) => (item.addressing?.time ?? item.time) > readUpTo);
  const replacedIds = new Set(candidates.flatMap((item) => item.versions ?? []));
  const replaced = new Map(items.filter(({ msgid = '' }) => replacedIds.has(msgid)).map((item) => [item.msgid, item]));
  return candidates
    .map((item) => {
      const earlierVersions = item.versions?.flatMap((msgid) => replaced.get(msgid)?.addressing ?? []);
      return { item, ...classify(factsOf(item, earlierVersions), { kind, level, readUpTo }) };
    })
    .filter(({ isUnread }) => isUnread);
}

/**
 * Converts an item to the input of the notification rule.
 * @param {Shown} item
 * @param {Version[]} earlierVersions
 * @returns {MessageFacts}
 */
function factsOf(item, earlierVersions = []) {
  const { kind, channel, isAccepted, time, self, ignored, quote, repliesToUser, addressing } = item;
  return {
    kind: channel && !isAccepted ? 'invitation' : kind,
    time,
    isOwn: Boolean(self),
    isIgnored: Boolean(ignored),
    repliesToRecipient: Boolean(repliesToUser || (quote?.status === 'shown' && quote.isOwn)),
    versions: addressing ? [...earlierVersions, addressing] : [],
  };
}

/**
 * Returns the text of the unread badge, such as `12` or `999+`.
 * @param {{ unread: number, moreUnread?: boolean }} buffer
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
  const messages = unreadMessages(buffer);
  const { summary } = buffer;
  if (!summary || summary.until <= (buffer.readUpTo ?? 0)) {
    const moreUnread = buffer.moreUnread && mayHaveUnloadedUnread(buffer, readTime(buffer));
    return { ...buffer, ...countMessages(messages), moreUnread };
  }
  // The server's counts include the loaded messages up to `until`, except for what only a connected client receives.
  const covered = countMessages(messages.filter(({ time }) => time <= summary.until));
  const later = countMessages(messages.filter(({ time }) => time > summary.until));
  return {
    ...buffer,
    unread: Math.max(summary.unread, covered.unread) + later.unread,
    mentions: Math.max(countForUser(buffer, summary), covered.mentions) + later.mentions,
    moreUnread: summary.isPartial,
  };
}

/**
 * Returns whether the page counts more than the server does. The loaded messages may then have been deleted or corrected
 * while the page was disconnected, which only history can tell.
 * @param {Buffer} buffer
 */
export function exceedsSummary(buffer) {
  const { summary, unread, mentions } = buffer;
  return summary !== null && !summary.isPartial && (unread > summary.unread || mentions > countForUser(buffer, summary));
}

/**
 * @param {Buffer} buffer
 * @param {Summary} summary
 */
function countForUser({ kind, level }, { unread, automatic, addressing }) {
  return badgeLevel(kind, level) === 'all' ? unread - automatic : addressing;
}

/** @param {{ isForUser: boolean }[]} messages */
function countMessages(messages) {
  return { unread: messages.length, mentions: messages.filter(({ isForUser }) => isForUser).length };
}

/**
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function markRead(buffer) {
  const last = lastMessageTime(buffer);
  const readUpTo = last > (buffer.readUpTo ?? 0) ? last : buffer.readUpTo;
  return { ...buffer, readUpTo, unread: 0, mentions: 0, moreUnread: false, summary: null };
}

/**
 * Marks a conversation as read when it comes into view, and sets the “New” divider if it had unread messages.
 * @param {Buffer} buffer
 */
export function markOpened(buffer) {
  const marker = buffer.unread > 0 || buffer.catchingUp ? readTime(buffer) : buffer.marker;
  const mentionIds = buffer.mentions > 0 ? mentionIdsAfter(buffer, readTime(buffer)) : buffer.mentionIds;
  return markRead({ ...buffer, marker, mentionIds, unreadWhenOpened: buffer.unread });
}

/**
 * Updates a conversation that the user leaves. It stays unread if its mentions are still unknown.
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function markLeft(buffer) {
  const held = atHeldMarker(buffer);
  const left = held.readUpTo === buffer.readUpTo ? buffer : recount({ ...held, moreUnread: true }, false);
  return { ...left, marker: null, mentionIds: left.mentions > 0 ? left.mentionIds : [] };
}

/**
 * Releases a held read marker if history is loaded back to the marker, and records the mentions in that history.
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function releaseMarkerIfLoaded(buffer) {
  const since = readTime(atHeldMarker(buffer));
  if (!buffer.heldMarker || buffer.missesAfter !== null || mayHaveUnloadedUnread(buffer, since)) return buffer;
  return { ...releaseMarker(buffer), mentionIds: mentionIdsAfter(buffer, since) };
}

/**
 * Returns the known `mentionIds`, together with those of the loaded messages after `since`.
 * @param {Buffer} buffer
 * @param {number | null} since
 */
function mentionIdsAfter(buffer, since) {
  const mentions = unreadMessages(buffer, since).filter(({ item }) => isHighlighted(item));
  const loadedIds = mentions.flatMap(({ item }) => item.msgid || []).slice(-MAX_MENTION_IDS);
  return [...new Set([...buffer.mentionIds, ...loadedIds])];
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
  const mentionIds = isShown ? buffer.mentionIds : [];
  return recount({ ...buffer, toldUpTo: time, readUpTo: time, marker, mentionIds }, isShown);
}

/**
 * Updates the unread counts after a page of history. `catchingUp` stays set while the next page may contain
 * more unread messages.
 * @param {Buffer} buffer
 * @param {boolean} isShown
 * @param {boolean} mayContinue Whether further pages may be loaded.
 * @returns {Buffer}
 */
export function afterHistory(buffer, isShown, mayContinue) {
  if (isShown && !buffer.catchingUp) return markRead(buffer);
  const since = (isShown ? buffer.marker : null) ?? readTime(buffer);
  const unread = unreadMessages(buffer, since).length;
  const hasMore = mayHaveUnloadedUnread(buffer, since);
  const isWithinBounds = unread <= MAX_UNREAD && latestContiguousHistory(buffer).lines.length < MAX_CATCH_UP_LINES;
  const catchingUp = hasMore && mayContinue && isWithinBounds;
  const shownMarker = catchingUp || unread > 0 ? since : null;
  const marker = isShown ? shownMarker : buffer.marker;
  const summary = hasMore ? buffer.summary : null;
  const deleted = redactedIds(buffer.items);
  const mentionIds = buffer.mentionIds.filter((msgid) => !deleted.has(msgid));
  return recount({ ...buffer, catchingUp, marker, summary, mentionIds, moreUnread: hasMore && !catchingUp }, isShown);
}

/**
 * Returns the time after which the log shows the “New” divider, or null if the first new message is not loaded.
 * @param {Buffer} buffer
 * @param {Excerpt | null} excerpt The older messages that the log shows instead of the latest ones.
 */
export function dividerTime(buffer, excerpt) {
  const { marker, catchingUp } = buffer;
  if (marker === null) return null;
  const isLoaded = excerpt
    ? !excerpt.hasOlder || excerpt.items[0]?.time <= marker
    : catchingUp || !mayHaveUnloadedUnread(buffer, marker);
  return isLoaded ? marker : null;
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
