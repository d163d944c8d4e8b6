// Keeps the unread counts consistent with what the user is viewing and with the notification levels. Pure functions.

import { isInView, withBuffer } from '../conversations.js';
import { levelOf } from '../settings/preferences.js';
import { reconcileInvitations } from './invitations.js';
import { markOpened, recount } from './unread.js';

/** @import { State } from '../types.js' */

/**
 * Completes a state change: recounts the conversations whose level or invitations have changed, and marks a
 * conversation that has come into view as read.
 * @param {State} previous
 * @param {State} state
 * @returns {State}
 */
export function withReadingUpdated(previous, state) {
  const wasInView = isInView(previous, state.active);
  /** @type {State} */
  let next = isInView(state, state.active) && !wasInView ? withBuffer(state, state.active, markOpened) : state;
  if (state.buffers === previous.buffers && state.preferences === previous.preferences) return next;
  for (const [key, buffer] of next.buffers) {
    const level = levelOf(state, key);
    const items = buffer.kind === 'direct' ? reconcileInvitations(state, buffer.items) : buffer.items;
    if (level === buffer.level && items === buffer.items) continue;
    next = withBuffer(next, key, () => recount({ ...buffer, level, items }, isInView(state, key)));
  }
  return next;
}
