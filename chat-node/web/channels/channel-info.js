// What the server reports about a channel (`chatroom.dev/channel-info`): whether it is temporary, how long
// its messages are kept, and which members are offline. Pure functions.

import { addItem, keyOf, withBuffer } from '../conversations.js';
import { fold } from '../irc.js';
import { SortedMap } from '../sorted-map.js';
import { wasPrivate, withChannelReplaced } from './known-access.js';

/** @import { Buffer, ChannelInfo, State } from '../types.js' */

/** The channel mode that restricts `@here` and `@channel` to members with a rank. */
export const RESTRICT_BROADCASTS_MODE = 'H';

/** The channel mode that lets only members with a rank set the topic. */
export const RESTRICT_TOPIC_MODE = 't';

const DURATION_UNITS = [
  { name: 'year', seconds: 365 * 86_400 },
  { name: 'day', seconds: 86_400 },
  { name: 'hour', seconds: 3_600 },
  { name: 'minute', seconds: 60 },
];

/** The values with which CHANNELINFO says that history has no limit of age or count. */
export const UNLIMITED_AGE_SECONDS = 3650 * 86_400;
const UNLIMITED_MESSAGES = 10_000_000;

/**
 * Applies a CHANNELINFO line. Warns the user if the channel has replaced an earlier one of the same name.
 * @param {State} state
 * @param {{ params: string[], time: number }} line
 * @returns {State}
 */
export function reduceChannelInfo(state, { params: [name = '', lifetime, maxAge, maxMessages, created = ''], time }) {
  const key = keyOf(name);
  const previous = state.buffers.get(key)?.info;
  const info = { lifetime, maxAgeSeconds: Number(maxAge), maxMessages: Number(maxMessages), created };
  const next = withBuffer(state, key, (/** @type {Buffer} */ buffer) => ({ ...buffer, info, incomingAbsent: [] }));
  if (!previous || previous.created === created) return next;
  // `PrivacyGuard` and `PrivacyBanner` explain what has happened to a private channel.
  if (wasPrivate(state, key)) return next;
  const cause = previous.lifetime === 'temporary' ? 'was temporary, and was deleted' : 'was deleted';
  const text = `This is a new channel. The earlier ${name} ${cause} with its messages while you were away.`;
  return addItem(withChannelReplaced(next, key), key, { kind: 'error', text, time });
}

/**
 * Applies an ABSENT line. The list of offline members is replaced only when `*` ends the response.
 * @param {State} state
 * @param {{ params: string[] }} line
 * @returns {State}
 */
export function reduceAbsent(state, { params: [name = '', accounts = '*'] }) {
  return withBuffer(state, keyOf(name), (/** @type {Buffer} */ buffer) => {
    const received = buffer.incomingAbsent ?? [];
    if (accounts !== '*') return { ...buffer, incomingAbsent: [...received, ...accounts.split(',')] };
    const absent = received.reduce((names, account) => names.with(fold(account), account), new SortedMap());
    return { ...buffer, absent, incomingAbsent: [] };
  });
}

/**
 * Removes a user from a channel's members, and updates the offline members if the user's account is known.
 * @param {Buffer} buffer
 * @param {string} key The user's nick in lower case.
 * @param {{ account?: string, staysMember: boolean }} departure `account` is the one that the line reports.
 *   `staysMember` is true for a QUIT, which leaves the channel in the account's channel list.
 * @returns {Buffer}
 */
export function withDeparture(buffer, key, { account = buffer.members.get(key)?.account, staysMember }) {
  if (buffer.kind !== 'channel') return buffer;
  const onDemand = buffer.onDemand && { ...buffer.onDemand, count: Math.max(buffer.onDemand.count - 1, 1) };
  const next = { ...buffer, members: buffer.members.without(key), onDemand };
  if (!staysMember) return { ...next, absent: buffer.absent.without(account ? fold(account) : key) };
  return account ? { ...next, absent: buffer.absent.with(fold(account), account) } : next;
}

/**
 * Returns the sorted account names of a channel's offline members. Accounts that have joined since the server
 * listed them are left out.
 * @param {Buffer} buffer
 */
export function offlineMembers({ absent, members, joined, info }) {
  if (!joined || absent.size === 0 || info?.lifetime === 'temporary') return [];
  const present = new Set([...members.values()].map(({ nick, account }) => fold(account || nick)));
  return [...absent.filter((_, key) => !present.has(key)).values()];
}

/**
 * Returns the nicks and account names of a channel's loaded members, including the offline members.
 * @param {Buffer} buffer
 */
export function memberNames(buffer) {
  const present = [...buffer.members.values()].flatMap(({ nick, account }) => (account ? [nick, account] : nick));
  return [...present, ...offlineMembers(buffer)];
}

/**
 * Returns whether the user's `@here` and `@channel` notify nobody in the open conversation.
 * @param {State} state
 */
export function isBroadcastRestricted({ buffers, active, nick }) {
  const buffer = buffers.get(active);
  return Boolean(buffer?.restrictsBroadcasts && !buffer.members.get(fold(nick))?.modes);
}

/** @param {ChannelInfo} info */
export function describeRetention({ maxAgeSeconds, maxMessages }) {
  if (maxMessages === 0) return 'This server does not keep messages.';
  const age = maxAgeSeconds >= UNLIMITED_AGE_SECONDS ? 'without a time limit' : `for ${formatDuration(maxAgeSeconds)}`;
  if (maxMessages >= UNLIMITED_MESSAGES) return `Messages are kept ${age}.`;
  return `Messages are kept ${age}, up to the latest ${maxMessages.toLocaleString('en')} in each conversation.`;
}

/**
 * Formats a duration in the largest unit that expresses it exactly.
 * @param {number} total The duration in seconds.
 */
export function formatDuration(total) {
  const unit = DURATION_UNITS.find(({ seconds }) => total % seconds === 0) ?? { name: 'second', seconds: 1 };
  const count = total / unit.seconds;
  return `${count.toLocaleString('en')} ${unit.name}${count === 1 ? '' : 's'}`;
}
