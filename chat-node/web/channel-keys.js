// The keys of channels. The server lets an account back in without one; a guest has to give it on each visit.
// Pure functions.

import { keyOf } from './conversations.js';
import { joinParameters } from './labeled-requests.js';

/** @import { Message, State } from './types.js' */

/**
 * @param {State} state
 * @param {string} channel
 * @param {string} secret Empty to forget it.
 * @returns {State}
 */
export function withChannelKey(state, channel, secret) {
  const channelKeys = new Map(state.channelKeys);
  if (secret === '') channelKeys.delete(keyOf(channel));
  else channelKeys.set(keyOf(channel), secret);
  return { ...state, channelKeys };
}

/**
 * The lines that join these channels, with the keys that are known.
 * @param {State} state
 * @param {string[]} channels
 * @returns {Message[]}
 */
export function joinLines({ channelKeys }, channels) {
  const secretOf = (/** @type {string} */ name) => channelKeys.get(keyOf(name)) ?? '';
  const open = joinParameters(channels.filter((name) => !secretOf(name))).map((/** @type {string} */ names) => [names]);
  const keyed = channels.filter(secretOf).map((name) => [name, secretOf(name)]);
  return [...open, ...keyed].map((params) => ({ command: 'JOIN', params }));
}
