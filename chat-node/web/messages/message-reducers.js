// Applies messages, invitations, reactions, redactions and typing notifications to the state. Pure functions.

import { directName } from '../accounts/direct-names.js';
import { withTyping } from '../composer/typing.js';
import { SERVER, addItem, ensureBuffer, isInView, keyOf, withBuffer } from '../conversations.js';
import { plainText } from '../formatting.js';
import { fold, isChannel, statusTarget } from '../irc.js';
import { withoutHits } from '../search/search.js';
import { classifyArrival, recount } from '../unread/unread.js';
import { isSameAuthor } from './authors.js';
import { lineItem } from './message-items.js';
import { isMessage, withoutRedacted } from './shown-items.js';

/** @import { Buffer, Item, Line, State } from '../types.js' */
/** @typedef {{ message: Line, now: number, ownId: number, replay?: boolean }} Context */

/**
 * Applies a PRIVMSG, NOTICE or TAGMSG, or an INVITE addressed to the user.
 * @param {State} state
 * @param {Context} context
 * @returns {State}
 */
export function reduceMessage(state, { message, now, ownId, replay }) {
  const item = liveItem(state, message, now);
  const { displayName } = item;
  const name = conversationName(state, message, item);
  const typing = message.command === 'TAGMSG' ? message.tags['+typing'] : 'done';
  const value = replay || item.self || item.ignored ? 'done' : typing;
  let next = typing ? withTyping(state, keyOf(name), { nick: item.from ?? '', displayName, value, now }) : state;
  if (item.kind === 'unshown') return next;
  if (opensConversation(state, name, item)) next = ensureBuffer(next, name);
  const isStray = isMessage(item) && !isChannel(name, state.support) && !next.buffers.has(keyOf(name));
  const key = isStray ? SERVER : keyOf(name);
  const buffer = next.buffers.get(key);
  if (!buffer) return next;
  if (ownId > 0 && item.self) return withEcho(next, key, item, ownId);
  const { isUnread, isForUser } = classifyArrival(buffer, item);
  next = addItem(next, key, item, { counts: isUnread, mention: isForUser });
  return isMessage(item) && (item.replaces || item.about) ? withUnreadRecounted(next, key) : next;
}

/**
 * Converts a line that was delivered to the session, and not loaded from history.
 * @param {State} state
 * @param {Line} line
 * @param {number} now
 * @returns {Item}
 */
function liveItem(state, line, now) {
  const item = { ...lineItem(state, line, now), live: true };
  return item.addressing ? { ...item, addressing: { ...item.addressing, isRecipientActive: !state.away } } : item;
}

/**
 * @param {State} state
 * @param {Context} context
 * @returns {State}
 */
export function reduceRedaction(state, { message, now }) {
  const redaction = lineItem(state, message, now);
  const key = keyOf(conversationName(state, message, redaction));
  const find = (/** @type {Item[]} */ items = []) => items.find(({ msgid }) => msgid && msgid === redaction.about);
  let next = withoutHits(addItem(state, key, redaction), ({ msgid }) => msgid === redaction.about);
  // Search all conversations, because the author of a direct message may have changed nick.
  for (const [at, { items }] of state.buffers) {
    if (!find(items)) continue;
    const drop = (/** @type {Buffer} */ buffer) => ({ ...buffer, items: withoutRedacted(buffer.items, [redaction]) });
    next = withUnreadRecounted(withBuffer(addItem(next, at, redaction), at, drop), at);
  }
  if (next.excerpt)
    next = { ...next, excerpt: { ...next.excerpt, items: withoutRedacted(next.excerpt.items, [redaction]) } };
  const deleted = find(state.buffers.get(key)?.items);
  // Recount even if the target is not loaded: the redaction may confirm that another message is a correction.
  if (!deleted) return withUnreadRecounted(next, key);
  if (!isMessage(deleted) || deleted.ignored || isSameAuthor(deleted, redaction)) return next;
  const reason = plainText(message.params[2] ?? '');
  const text = `${redaction.from} deleted a message of ${deleted.from}${reason && `: ${reason}`}`;
  return addItem(next, key, { kind: 'event', text, time: redaction.time });
}

/**
 * Returns the name of the conversation that a line belongs to: the channel, or the other user.
 * @param {State} state
 * @param {Line} line
 * @param {Item} item
 * @returns {string}
 */
function conversationName(state, { params: [first = ''] }, { self, from = '', account = '' }) {
  const { target } = statusTarget(first, state.support);
  if (isChannel(target, state.support)) return target;
  return self && fold(target) !== fold(state.nick) ? directName(state, target) : directName(state, from, account);
}

/**
 * Returns whether an item opens a direct conversation. Notices, reactions and server messages do not.
 * @param {State} state
 * @param {string} name
 * @param {Item} item
 */
function opensConversation({ nick, support }, name, { kind, channel, ignored, source = '' }) {
  const isServer = !/[!@]/.test(source) && source.includes('.');
  if (nick === '' || name === '' || isServer || ignored || isChannel(name, support)) return false;
  return kind === 'message' || kind === 'action' || Boolean(channel);
}

/**
 * Replaces a pending outgoing item with the server's echo. The item keeps its key, so its DOM element is
 * reused.
 *
 * Also clears the recipient's away message, because a user who shares no live channel sends no AWAY on returning.
 * If the recipient is still away, 301 follows the echo of a PRIVMSG.
 * @param {State} state
 * @param {string} key
 * @param {Item} item
 * @param {number} id
 */
function withEcho(state, key, item, id) {
  const outgoing = `out:${id}`;
  const isPrivmsg = item.kind === 'message' || item.kind === 'action';
  const waited = state.buffers.get(key)?.items.some((known) => known.key === outgoing);
  const next = withBuffer(state, key, (/** @type {Buffer} */ buffer) => ({
    ...buffer,
    items: buffer.items.filter((known) => known.key !== outgoing),
    ...(isPrivmsg && { away: '', previousAway: buffer.away }),
  }));
  return addItem(next, key, { ...item, key: waited ? outgoing : item.key, id });
}

/**
 * @param {State} state
 * @param {string} key
 */
function withUnreadRecounted(state, key) {
  return withBuffer(state, key, (/** @type {Buffer} */ buffer) => recount(buffer, isInView(state, key)));
}
