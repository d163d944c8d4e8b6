// Archived channels in the state. An archived channel has a conversation only while the user views it, or while it has
// an unsent message. Pure functions.

import { ensureBuffer, keyOf, noMembers, withBuffer } from '../conversations.js';

/** @import { ArchivedChannel, Buffer, State } from '../types.js' */

/**
 * Marks a channel's conversation as archived. With `details`, adds the conversation if it is missing.
 * @param {State} state
 * @param {{ name: string, details?: ArchivedChannel }} event
 * @returns {State}
 */
export function withArchive(state, { name, details }) {
  return withBuffer(details ? ensureBuffer(state, name) : state, keyOf(name), (/** @type {Buffer} */ buffer) => ({
    ...buffer,
    ...noMembers(),
    ...(details && { topic: details.topic }),
    joined: false,
    pendingJoin: false,
    catchingUp: false,
    heldMarker: null,
    typing: [],
    archive: { details },
  }));
}

/**
 * Returns whether a conversation is an archived channel that the list of conversations omits.
 * @param {Buffer} buffer
 */
export function isUnlistedArchive({ archive, items }) {
  return archive !== undefined && !items.some((item) => item.key.startsWith('out:') && !item.msgid);
}

/**
 * Removes the conversations of archived channels that the user no longer views.
 * @param {State} state
 * @returns {State}
 */
export function withoutIdleArchives(state) {
  const isIdle = (/** @type {[string, Buffer]} */ [key, buffer]) => key !== state.active && isUnlistedArchive(buffer);
  const conversations = [...state.buffers];
  return conversations.some(isIdle) ? { ...state, buffers: new Map(conversations.filter((each) => !isIdle(each))) } : state;
}
