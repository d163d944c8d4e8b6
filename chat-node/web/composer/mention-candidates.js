// Lists the names that the message field suggests and completes. Pure functions.

import { matchesName } from '../accounts/display-names.js';
import { memberDisplayName, peerDisplayName } from '../accounts/profiles.js';
import { isBroadcastRestricted, offlineMembers } from '../channels/channel-info.js';
import { fold } from '../irc.js';
import { isHook } from '../messages/authors.js';
import { isMessage } from '../messages/shown-items.js';
import { accountNote, isNamed } from '../people/matching.js';

/** @import { Buffer, State } from '../types.js' */
/** @typedef {{ name: string, displayName?: string, note: string, isBroadcast?: boolean }} Candidate */

const MAX_RECENT_AUTHORS = 20;
const MAX_COMPLETED_WORDS = 4;
/** @type {Candidate[]} */
const BROADCASTS = [
  { name: 'here', note: 'members who are online', isBroadcast: true },
  { name: 'channel', note: 'all members', isBroadcast: true },
];

/**
 * Returns the text after the at sign if `text` ends with a mention, and otherwise undefined. Input methods for Chinese
 * and Japanese write a full-width at sign, and no space before it. The text can have several words, as a display name can.
 * @param {string} text
 */
export function typedMention(text) {
  return /(?:^|[\s(]|[^\p{ASCII}\p{Script=Latin}])[@＠]((?!\s)[^\n@＠]{0,64})$/u.exec(text)?.[1];
}

/**
 * Returns the longest run of words at the end of `text` that matches a display name, or undefined. A single word that
 * starts a nick is left to Tab completion.
 * @param {string} text
 * @param {Candidate[]} candidates
 */
export function typedDisplayName(text, candidates) {
  if (!/\S$/.test(text)) return undefined;
  const runs = [...text.matchAll(/\S+/g)].slice(-MAX_COMPLETED_WORDS).map(({ index }) => text.slice(index));
  const people = candidates.filter(({ isBroadcast }) => !isBroadcast);
  const typed = runs.find((run) => !/^[/#@]/.test(run) && matchingCandidates(people, run).length > 0);
  return typed && !people.some(({ name }) => fold(name).startsWith(fold(typed))) ? typed : undefined;
}

/**
 * Returns the options for the text after an at sign. A member's exact name and a space end the mention, so that the
 * display name “ben thanks” cannot capture `@ben thanks`.
 * @param {Candidate[]} candidates
 * @param {string} typed
 */
export function mentionOptions(candidates, typed) {
  const isFinished = candidates.some(({ name }) => typed.startsWith(`${name} `) || fold(typed) === `${fold(name)} `);
  return isFinished ? [] : matchingCandidates(candidates, typed);
}

/**
 * Returns whom the user can mention in the open conversation: recent authors first, then the other users who
 * are present, offline members, and finally `@here` and `@channel`. For an on-demand channel, the members
 * are those that the server has recently listed. A display name is offered only with its account, because any user can
 * take any free nick.
 * @param {State} state
 * @returns {Candidate[]}
 */
export function mentionCandidates(state) {
  const buffer = state.buffers.get(state.active);
  if (!buffer || buffer.kind === 'server') return [];
  if (buffer.kind === 'direct') return [{ name: buffer.name, displayName: peerDisplayName(state, buffer), note: '' }];
  const others = [...buffer.members.without(fold(state.nick)).values()];
  const authors = recentAuthors(buffer, state.nick);
  const candidate = (/** @type {string} */ name, note = '') => {
    const displayName = memberDisplayName(state, buffer, name) || authors.get(fold(name))?.displayName;
    return { name, displayName, note };
  };
  const nickCandidate = (/** @type {{ nick: string, account: string }} */ { nick, account }) => {
    const note = accountNote({ name: nick, account });
    return note === '' ? candidate(nick) : { name: nick, note };
  };
  const present = [...authors.values(), ...others.filter(({ nick }) => !authors.has(fold(nick)))];
  /** @type {Map<string, Candidate>} The accounts that are present only under other nicks. */
  const renamed = new Map();
  for (const { nick, account } of present) {
    const key = fold(account);
    if (account === '' || buffer.members.has(key) || authors.has(key) || renamed.has(key)) continue;
    renamed.set(key, { ...candidate(nick), name: account, note: `online as ${nick}` });
  }
  const offline = offlineMembers(buffer).filter((name) => !authors.has(fold(name)) && !renamed.has(fold(name)));
  return [
    ...present.map(nickCandidate),
    ...renamed.values(),
    ...offline.map((name) => candidate(name, 'offline')),
    ...(isBroadcastRestricted(state) ? [] : BROADCASTS),
  ];
}

/**
 * Returns the names of the latest authors other than the user, by key. In a live channel, authors who have left are
 * skipped.
 * @param {Buffer} buffer
 * @param {string} ownNick
 */
function recentAuthors({ items, members, onDemand }, ownNick) {
  /** @type {Map<string, { nick: string, account: string, displayName?: string }>} */
  const authors = new Map();
  for (let index = items.length - 1; index >= 0 && authors.size < MAX_RECENT_AUTHORS; index -= 1) {
    const item = items[index];
    const { from = '', self, ignored } = item;
    const key = fold(from);
    const mayBeMember = onDemand && isMessage(item) && !self && !ignored && !isHook(from);
    const nick = members.get(key)?.nick ?? (mayBeMember ? from : '');
    // A listed member may have taken the nick of an earlier author.
    const account = members.get(key)?.account ?? item.account ?? '';
    const displayName = members.has(key) ? '' : item.displayName;
    if (nick !== '' && key !== fold(ownNick) && !authors.has(key)) authors.set(key, { nick, account, displayName });
  }
  return authors;
}

/**
 * Returns the candidates whose nick or display name matches `prefix`. Matches of the nick come first, so that
 * a display name cannot divert the mention of another user.
 * @param {Candidate[]} candidates
 * @param {string} prefix
 */
function matchingCandidates(candidates, prefix) {
  const matches = candidates.filter(({ name, displayName }) => matchesName(prefix, name, displayName));
  const hasNickMatch = (/** @type {Candidate} */ { name }) => matchesName(prefix, name);
  const rank = (/** @type {Candidate} */ match) => Number(isNamed(match, prefix)) + Number(hasNickMatch(match));
  return matches.sort((a, b) => rank(b) - rank(a));
}

/**
 * Returns the words for Tab completion. `broadcasts` are completed only after an at sign.
 * @param {State} state
 */
export function completionCandidates(state) {
  const candidates = mentionCandidates(state);
  const people = candidates.filter(({ isBroadcast }) => !isBroadcast);
  return {
    nicks: people.map(({ name }) => name),
    broadcasts: candidates.filter(({ isBroadcast }) => isBroadcast).map(({ name }) => name),
    channels: [...state.buffers.values()].filter(({ kind }) => kind === 'channel').map(({ name }) => name),
  };
}
