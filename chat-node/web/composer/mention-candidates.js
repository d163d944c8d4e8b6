// Lists the names that the message field suggests and completes. Pure functions.

import { isBroadcastRestricted, offlineMembers } from '../channels/channel-info.js';
import { fold } from '../irc.js';
import { isHook } from '../messages/authors.js';
import { isMessage } from '../messages/shown-items.js';

/** @import { Buffer, State } from '../types.js' */
/** @typedef {{ name: string, note: string, isBroadcast?: boolean }} Candidate */

const MAX_RECENT_AUTHORS = 20;
/** @type {Candidate[]} */
const BROADCASTS = [
  { name: 'here', note: 'members who are online', isBroadcast: true },
  { name: 'channel', note: 'all members', isBroadcast: true },
];

/**
 * Returns whom the user can mention in the open conversation: recent authors first, then the other users who
 * are present, offline members, and finally `@here` and `@channel`. For an on-demand channel, the members
 * are those that the server has recently listed.
 * @param {State} state
 * @returns {Candidate[]}
 */
export function mentionCandidates(state) {
  const buffer = state.buffers.get(state.active);
  if (!buffer || buffer.kind === 'server') return [];
  if (buffer.kind === 'direct') return [{ name: buffer.name, note: '' }];
  const others = [...buffer.members.without(fold(state.nick)).values()];
  const authors = recentAuthors(buffer, state.nick);
  const nicks = others.map(({ nick }) => nick).filter((nick) => !authors.has(fold(nick)));
  const offline = offlineMembers(buffer).filter((name) => !authors.has(fold(name)));
  const renamed = others.flatMap(({ nick, account }) =>
    account && !buffer.members.has(fold(account)) ? [{ name: account, note: `online as ${nick}` }] : [],
  );
  return [
    ...[...authors.values(), ...nicks].map((name) => ({ name, note: '' })),
    ...renamed,
    ...offline.map((name) => ({ name, note: 'offline' })),
    ...(isBroadcastRestricted(state) ? [] : BROADCASTS),
  ];
}

/**
 * Returns the nicks of the latest authors other than the user, by key. In a live channel, authors who have left are
 * skipped.
 * @param {Buffer} buffer
 * @param {string} ownNick
 */
function recentAuthors({ items, members, onDemand }, ownNick) {
  /** @type {Map<string, string>} */
  const authors = new Map();
  for (let index = items.length - 1; index >= 0 && authors.size < MAX_RECENT_AUTHORS; index -= 1) {
    const item = items[index];
    const { from = '', self, ignored } = item;
    const key = fold(from);
    const mayBeMember = onDemand && isMessage(item) && !self && !ignored && !isHook(from);
    const nick = members.get(key)?.nick ?? (mayBeMember ? from : '');
    if (nick !== '' && key !== fold(ownNick) && !authors.has(key)) authors.set(key, nick);
  }
  return authors;
}

/**
 * Returns the words for Tab completion. `broadcasts` are completed only after an at sign.
 * @param {State} state
 */
export function completionCandidates(state) {
  const candidates = mentionCandidates(state);
  return {
    nicks: candidates.filter(({ isBroadcast }) => !isBroadcast).map(({ name }) => name),
    broadcasts: candidates.filter(({ isBroadcast }) => isBroadcast).map(({ name }) => name),
    channels: [...state.buffers.values()].filter(({ kind }) => kind === 'channel').map(({ name }) => name),
  };
}
