// Applies the server's unread counts (`chatroom.dev/unread`) to conversations whose history is not loaded. Pure
// functions.

import { ensureBuffer, isInView, keyOf, withBuffer } from '../conversations.js';
import { isChannel } from '../irc.js';
import { isMsgid } from '../messages/message-links.js';
import { releaseMarker } from './held-marker.js';
import { MAX_UNREAD_TO_OPEN_AT_DIVIDER, recount, withReadMarker } from './unread.js';

/** @import { Buffer, Line, State, Summary } from '../types.js' */

export const UNREAD_CAPABILITY = 'chatroom.dev/unread';
/** Number of direct conversations that a new device lists even if they are read. */
const MAX_RECENT_DIRECTS = 20;

/**
 * Returns whether the server counts unread messages. If so, a conversation is loaded only when it is opened.
 * @param {State} state
 */
export function hasServerCounts({ caps }) {
  return caps.has(UNREAD_CAPABILITY) && caps.has('labeled-response');
}

/**
 * Returns whether a conversation's history is loaded back to its read marker. If the server counts unread messages, the
 * conversation on the screen needs that only to open at the “New” divider.
 * @param {State} state
 * @param {string} key
 */
export function loadsBacklog(state, key) {
  if (!hasServerCounts(state) || key !== state.active || !state.visible) return true;
  const unread = state.buffers.get(key)?.unreadWhenOpened ?? 0;
  return unread > 0 && unread <= MAX_UNREAD_TO_OPEN_AT_DIVIDER;
}

/**
 * Parses an UNREAD line.
 * @param {Line} line
 * @returns {{ name: string, summary: Summary, mentionIds: string[] }}
 */
export function readSummary({ params: [name = '', since, until, unread, addressing, automatic, status, msgids = ''] }) {
  const summary = {
    since: since === '*' ? null : Number(since) || 0,
    until: Number(until) || 0,
    unread: Number(unread) || 0,
    addressing: Number(addressing) || 0,
    automatic: Number(automatic) || 0,
    isPartial: status !== 'complete',
  };
  return { name, summary, mentionIds: msgids.split(',').filter(isMsgid) };
}

/**
 * Applies a response to UNREAD. With `opensDirects`, it adds the direct conversations that have unread messages. With
 * `opensRecent`, it also adds the latest ones that are read, which the server lists first.
 * @param {State} state
 * @param {{ entries: ReturnType<typeof readSummary>[], opensDirects: boolean, opensRecent: boolean }} response
 * @returns {State}
 */
export function withSummaries(state, { entries, opensDirects, opensRecent }) {
  const recent = opensRecent ? entries.filter(({ name }) => !isChannel(name, state.support)).slice(0, MAX_RECENT_DIRECTS) : [];
  let next = state;
  for (const { name } of recent) next = ensureBuffer(next, name);
  for (const { name, summary, mentionIds } of entries) {
    const mayBeUnread = summary.unread > 0 || summary.isPartial;
    if (opensDirects && mayBeUnread && !isChannel(name, state.support)) next = ensureBuffer(next, name);
    const isOpen = keyOf(name) === next.active;
    const isShown = isInView(next, keyOf(name));
    next = withBuffer(next, keyOf(name), (/** @type {Buffer} */ buffer) => {
      const marked = withReadMarker(buffer, (summary.since ?? 0) > (buffer.readUpTo ?? 0) ? summary.since : null, isShown);
      // The page may have loaded all unread messages in the meantime.
      const isLoaded = !buffer.catchingUp && !buffer.moreUnread;
      const released = summary.isPartial ? marked : releaseMarker(marked);
      const counted = recount({ ...released, summary: isLoaded ? null : summary }, isShown);
      // The open conversation is already marked as read, so a later count omits mentions that the user has not seen.
      if (isOpen) return { ...counted, mentionIds: [...new Set([...counted.mentionIds, ...mentionIds])] };
      return { ...counted, mentionIds: counted.unread > 0 ? mentionIds : [] };
    });
  }
  return next;
}

/**
 * Returns whether a conversation's counts include messages that have since been read, or lack the local read marker.
 * @param {Buffer} buffer
 */
export function isSummaryOutdated({ summary, readUpTo, countsFrom }) {
  if (!summary || readUpTo === null) return false;
  // A channel's first marker is the time of the join, and the page has received every later message.
  if (summary.since === null) return readUpTo !== countsFrom;
  return summary.since < readUpTo && readUpTo < summary.until;
}
