// Remembers who could enter each channel when the user last saw it, and compares that with the channel that has the name
// now. A channel is *exposed* if it may have more readers than the user expects. Pure functions.

import { keyOf, withBuffer } from '../conversations.js';

/** @import { Access, Buffer, KnownAccess, State } from '../types.js' */

/** @type {Record<Access, number>} */
const STRICTNESS = { public: 0, unknown: 0, secret: 1, closed: 2 };
/** Maximum number of stored records of channels that have no conversation. */
const MAX_FORMER_CHANNELS = 500;

/**
 * @param {Buffer} buffer
 * @returns {Access}
 */
export function accessOf({ isInviteOnly, hasKey, isSecret }) {
  if (isInviteOnly || hasKey) return 'closed';
  return isSecret ? 'secret' : 'public';
}

/**
 * Returns whether a channel was invite-only or secret, or had a key, when the user last saw it.
 * @param {State} state
 * @param {string} key
 */
export function wasPrivate({ knownAccess }, key) {
  return STRICTNESS[knownAccess.get(key)?.access ?? 'unknown'] > 0;
}

/**
 * Returns whether the user cannot take a channel for private. That is certain only for a guest, because an account may
 * have seen a later state of the channel on another device.
 * @param {State} state
 * @param {string} key
 */
export function isCertainlyPublic({ knownAccess, account }, key) {
  return account === '' && knownAccess.get(key)?.access === 'public';
}

/**
 * Returns whether the server has to report a channel's modes before anything is sent to the channel.
 * @param {State} state
 * @param {string} key
 */
export function needsVerification(state, key) {
  const buffer = state.buffers.get(key);
  if (buffer?.verifiedCreation) return false;
  const isRejoining = Boolean(buffer?.pendingJoin && buffer.info);
  return expectsPrivacy(state.knownAccess.get(key)) || (isRejoining && !isCertainlyPublic(state, key));
}

/**
 * Explains why a channel is exposed. Returns an empty string if it is not, or if its modes are not verified.
 * @param {State} state
 * @param {string} key
 */
export function describeExposure(state, key) {
  const [known, buffer] = [state.knownAccess.get(key), state.buffers.get(key)];
  if (!known || !expectsPrivacy(known) || !buffer?.verifiedCreation) return '';
  const access = accessOf(buffer);
  if (known.createdSeconds === buffer.verifiedCreation) {
    return STRICTNESS[access] < STRICTNESS[known.access] ? `${buffer.name} is no longer private. Anybody can join it and read its messages.` : '';
  }
  const earlier = known.access === 'unknown' ? `The earlier ${buffer.name}, which may have been private,` : `The private channel ${buffer.name}`;
  const risk = access === 'closed' ? 'may have other members' : 'anybody can read it';
  return `${earlier} was deleted. This is a new channel with the same name, and ${risk}.`;
}

/**
 * Applies RPL_CREATIONTIME, which completes the server's report of a channel's modes.
 * @param {State} state
 * @param {{ params: string[] }} line
 * @returns {State}
 */
export function reduceCreationTime(state, { params: [, name = '', seconds] }) {
  const key = keyOf(name);
  if (!state.buffers.get(key)?.joined) return state;
  const next = withBuffer(state, key, (/** @type {Buffer} */ buffer) => ({ ...buffer, verifiedCreation: Number(seconds) }));
  return describeExposure(next, key) === '' ? withAccessAccepted(next, key) : next;
}

/**
 * Updates the record after a MODE line. Only the user's own change can lower the expected privacy.
 * @param {State} state
 * @param {string} key
 * @param {{ isOpenedByUser: boolean }} change `isOpenedByUser` means that the user has removed one of the modes `i`, `s` and `k`.
 * @returns {State}
 */
export function withModesChanged(state, key, { isOpenedByUser }) {
  const [known, buffer] = [state.knownAccess.get(key), state.buffers.get(key)];
  if (!buffer?.joined) return state;
  const isReplaced = expectsPrivacy(known) && known?.createdSeconds !== creationOf(buffer);
  const isStricter = STRICTNESS[accessOf(buffer)] > STRICTNESS[known?.access ?? 'unknown'];
  const isOwnChoice = isOpenedByUser && Boolean(buffer.verifiedCreation);
  return !isReplaced && (isStricter || isOwnChoice) ? withAccessAccepted(state, key) : state;
}

/**
 * Records a channel's current state as the one that the user expects.
 * @param {State} state
 * @param {string} key
 * @returns {State}
 */
export function withAccessAccepted(state, key) {
  const buffer = state.buffers.get(key);
  return buffer ? withRecord(state, key, { access: accessOf(buffer), createdSeconds: creationOf(buffer) }) : state;
}

/**
 * Records that a channel has replaced an earlier one of its name, which exposes it unless the earlier one was public.
 * @param {State} state
 * @param {string} key
 * @returns {State}
 */
export function withChannelReplaced(state, key) {
  if (wasPrivate(state, key) || isCertainlyPublic(state, key)) return state;
  return withRecord(state, key, { access: 'unknown', createdSeconds: 0 });
}

/**
 * Marks the modes of all channels as unverified, because they may have changed while the page was disconnected.
 * @param {State} state
 * @returns {State}
 */
export function withoutVerifications(state) {
  const unverify = (/** @type {Buffer} */ buffer) => (buffer.verifiedCreation ? { ...buffer, verifiedCreation: 0 } : buffer);
  return { ...state, buffers: new Map([...state.buffers].map(([key, buffer]) => [key, unverify(buffer)])) };
}

/**
 * Returns the records to store. That of a private channel outlasts its conversation, because a link or a command can
 * lead back to its name.
 * @param {State} state
 */
export function storedAccess({ knownAccess, buffers }) {
  const records = [...knownAccess];
  const former = records.filter(([key, known]) => !buffers.has(key) && expectsPrivacy(known));
  return [...former.slice(-MAX_FORMER_CHANNELS), ...records.filter(([key]) => buffers.has(key))];
}

/** @param {KnownAccess | undefined} known */
function expectsPrivacy(known) {
  return known !== undefined && known.access !== 'public';
}

/**
 * Returns a channel's creation time in Unix seconds, or 0 if it is unknown.
 * @param {Buffer} buffer
 */
function creationOf({ verifiedCreation, info }) {
  return verifiedCreation || Math.floor(Number(info?.created ?? 0) / 1_000);
}

/**
 * @param {State} state
 * @param {string} key
 * @param {KnownAccess} known
 * @returns {State}
 */
function withRecord(state, key, known) {
  return { ...state, knownAccess: new Map(state.knownAccess).set(key, known) };
}
