// The channel modes that the page tracks, and their fields in a conversation. Pure functions.

import { RESTRICT_BROADCASTS_MODE, RESTRICT_TOPIC_MODE } from './channel-info.js';
import { AUDITORIUM_MODE } from './on-demand-members.js';

/** @import { Buffer } from '../types.js' */

/** The modes of a private channel: invite-only and secret. */
export const PRIVATE_MODES = 'is';

/** @type {Record<string, keyof Buffer>} */
const FIELDS = {
  i: 'isInviteOnly',
  s: 'isSecret',
  k: 'hasKey',
  [RESTRICT_BROADCASTS_MODE]: 'restrictsBroadcasts',
  [RESTRICT_TOPIC_MODE]: 'restrictsTopic',
  [AUDITORIUM_MODE]: 'isAuditorium',
};

/**
 * Returns whether a channel has all of these modes.
 * @param {Buffer} buffer
 * @param {string} letters
 */
export function hasModes(buffer, letters) {
  return [...letters].every((mode) => buffer[FIELDS[mode]]);
}

/**
 * Returns the fields that the changes of a MODE line set.
 * @param {{ add: boolean, mode: string }[]} changes
 */
export function changedModeFields(changes) {
  return Object.fromEntries(changes.filter(({ mode }) => mode in FIELDS).map(({ add, mode }) => [FIELDS[mode], add]));
}

/**
 * Returns the fields of a channel that has exactly these modes.
 * @param {string} letters
 */
export function modeFields(letters) {
  return changedModeFields(Object.keys(FIELDS).map((mode) => ({ mode, add: letters.includes(mode) })));
}
