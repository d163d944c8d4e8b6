// Lists the conversations and people that the switcher offers for a query. Pure functions.

import { matchesName } from '../accounts/display-names.js';
import { peerDisplayName } from '../accounts/profiles.js';
import { SERVER } from '../conversations.js';
import { fold, isChannel } from '../irc.js';
import { conversationOrder } from '../state.js';
import { accountNote } from './matching.js';

/** @import { Buffer, State } from '../types.js' */
/** @import { Person } from './matching.js' */
/**
 * An open conversation (`buffer`), a person, or else a channel to join.
 * @typedef {{ name: string, displayName?: string, note?: string, buffer?: Buffer, person?: Person }} SwitcherChoice
 */

const MAX_CHOICES = 12;

/**
 * @param {State} state
 * @param {string} query
 * @param {Person[]} people The people whom the query matches.
 * @returns {SwitcherChoice[]}
 */
export function switcherChoices(state, query, people) {
  /** @type {string[]} */
  const keys = conversationOrder(state);
  const open = keys.map((key) => {
    const buffer = /** @type {Buffer} */ (state.buffers.get(key));
    const displayName = people.find(({ name }) => fold(name) === key)?.displayName ?? peerDisplayName(state, buffer);
    return { buffer, name: key === SERVER ? 'Server' : buffer.name, displayName };
  });
  if (query === '') return open.sort((a, b) => urgency(b.buffer) - urgency(a.buffer)).slice(0, MAX_CHOICES);
  const others = people
    .filter(({ name }) => name !== state.nick && name !== state.account && !state.buffers.has(fold(name)))
    .map((person) => ({ ...person, person, note: person.account === '' ? 'guest' : accountNote(person) || 'direct message' }));
  /** @type {SwitcherChoice[]} */
  const matches = [...open, ...others].filter((choice) => rank(choice, query) >= 0);
  matches.sort((a, b) => rank(a, query) - rank(b, query));
  const isNewChannel = isChannel(query, state.support) && !/\s/.test(query) && !state.buffers.has(fold(query));
  if (isNewChannel) matches.push({ name: query, note: 'join this channel' });
  return matches.slice(0, MAX_CHOICES);
}

/**
 * Returns whether a conversation has unread messages for the user.
 * @param {Buffer} buffer
 */
export function isForUser({ mentions, level }) {
  return mentions > 0 && level !== 'none';
}

/**
 * Returns the sort order of a choice, or -1 if it does not match. A display name cannot displace a name that starts
 * with the query.
 * @param {SwitcherChoice} choice
 * @param {string} query
 */
function rank({ name, displayName }, query) {
  const names = [fold(name), fold(name).replace(/^#/, '')];
  if (names.includes(fold(query))) return 0;
  if (names.some((each) => matchesName(query, each))) return 1;
  if (!query.startsWith('#') && matchesName(query, name, displayName)) return 2;
  return fold(name).includes(fold(query)) ? 3 : -1;
}

/** @param {Buffer} buffer */
function urgency(buffer) {
  return isForUser(buffer) ? 2 : Number(buffer.unread > 0);
}
