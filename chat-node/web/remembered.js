// The parts of the state, other than the conversations, that a reload or the next visit begins with. Pure functions.

import { readTime } from './unread.js';

/** @import { State } from './types.js' */

/**
 * Returns fields of the stored record. Its lists are pairs, because `__proto__` is a valid nick.
 * @param {State} state
 */
export function remembered({ account, isOperator, multiline, preferences, buffers, channelKeys }) {
  const conversations = [...buffers].filter(([, buffer]) => buffer.kind !== 'server');
  return {
    account,
    isOperator,
    multiline,
    preferences,
    readTimes: conversations.map(([key, buffer]) => /** @type {const} */ ([key, readTime(buffer)])),
    channelKeys: [...channelKeys].filter(([key]) => buffers.has(key)),
  };
}

/**
 * @param {State} state With the conversations of the record.
 * @param {Partial<ReturnType<typeof remembered>>} record
 * @returns {State}
 */
export function withRemembered(state, { account = '', isOperator = false, multiline = null, ...record }) {
  const times = new Map(record.readTimes);
  return {
    ...state,
    account,
    isOperator,
    multiline,
    preferences: record.preferences ?? state.preferences,
    buffers: new Map([...state.buffers].map(([key, buffer]) => [key, { ...buffer, readUpTo: times.get(key) ?? null }])),
    channelKeys: new Map(record.channelKeys),
  };
}
