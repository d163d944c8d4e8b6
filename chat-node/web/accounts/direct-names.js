// Names a direct conversation after the peer's account. Unlike a nick, the account's name reaches the peer on
// every device and while offline, and never passes to another user. Pure functions.

import { fold } from '../irc.js';

/** @import { Buffer, State } from '../types.js' */

/**
 * Returns the account of a user who shares a live channel with this user, or an empty string. The cached members of
 * on-demand channels are skipped, because their nicks may have passed to other users.
 * @param {State} state
 * @param {string} nick
 */
export function accountOf({ buffers }, nick) {
  for (const { members, onDemand } of buffers.values()) {
    const account = onDemand ? '' : members.get(fold(nick))?.account;
    if (account) return account;
  }
  return '';
}

/**
 * Returns the name of the conversation with a user. A conversation that is open under the nick takes precedence.
 * @param {State} state
 * @param {string} nick
 * @param {string} [account] The user's account, if a line has reported it.
 */
export function directName(state, nick, account = accountOf(state, nick)) {
  return account === '' || state.buffers.has(fold(nick)) ? nick : account;
}

/**
 * Returns the account after which a conversation that was opened under a nick should be renamed, or an empty
 * string. The name stays if different users have written under that nick, or while messages to it are unsent.
 * @param {Buffer | undefined} buffer
 */
export function pendingAccountName(buffer) {
  if (buffer?.kind !== 'direct') return '';
  const received = buffer.items.filter(({ source, self }) => source && !self);
  const account = received[0]?.account ?? '';
  const hasOnePeer = received.every((item) => item.account === account);
  const hasUnsent = buffer.items.some(({ state }) => state && state !== 'acknowledged');
  return hasOnePeer && !hasUnsent && fold(account) !== fold(buffer.name) ? account : '';
}

/**
 * Renames a direct conversation, unless another one has the new name.
 * @param {State} state
 * @param {string} key
 * @param {string} name
 * @returns {State}
 */
export function renameDirect(state, key, name) {
  const buffer = state.buffers.get(key);
  const newKey = fold(name);
  if (buffer?.kind !== 'direct' || (newKey !== key && state.buffers.has(newKey))) return state;
  const buffers = new Map(state.buffers);
  buffers.delete(key);
  // The response to a pending history request would refer to the old key.
  buffers.set(newKey, { ...buffer, name, loading: '' });
  return { ...state, buffers, active: state.active === key ? newKey : state.active };
}
