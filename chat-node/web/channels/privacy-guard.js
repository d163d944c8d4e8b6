// Keeps the user's messages out of exposed channels (see `known-access.js`), and leaves a channel that a JOIN has created
// by accident. IRC cannot join a channel only if it exists, and the server hides a private channel from non-members, so
// the page finds out only after the JOIN.

import { keyOf } from '../conversations.js';
import { statusTarget } from '../irc.js';
import { describeExposure, needsVerification, wasPrivate } from './known-access.js';

/** @import { Line, Session } from '../types.js' */
/** @typedef {{ isRejoin: boolean, invitedAt?: number }} JoinCause */

const RPL_CREATIONTIME = '329';

export class PrivacyGuard {
  #session;
  /** @type {Map<string, (() => void)[]>} The callbacks that wait for the modes of each channel, oldest first. */
  #waiting = new Map();
  /** @type {Map<string, JoinCause>} The cause of each of the user's joins whose CHANNELINFO line is still to come. */
  #joins = new Map();

  /** @param {Session} session */
  constructor(session) {
    this.#session = session;
  }

  /**
   * Returns why nothing may be sent to `target`, or an empty string if no reason is known yet.
   * @param {string} target
   */
  findObjection(target) {
    const state = this.#session.state();
    for (const key of this.#keysOf(target)) {
      const buffer = state.buffers.get(key);
      const exposure = describeExposure(state, key);
      if (exposure) return `${exposure} To write there, open it and click “Write here anyway”.`;
      // A public channel of this name may accept messages from non-members.
      if (needsVerification(state, key) && !buffer?.joined && !buffer?.pendingJoin) return `You are no longer in ${buffer?.name ?? key}.`;
    }
    return '';
  }

  /**
   * Decides whether text may be sent to `target`, and first asks the server for the channel's modes if necessary. The
   * decisions for one channel keep their order.
   * @param {string} target
   * @param {(objection: string) => void} onDecision Gets an empty string if the text may be sent. Is not called if the
   *   connection is lost first.
   */
  authorize(target, onDecision) {
    const findUnverified = () => this.#keysOf(target).find((key) => this.#waiting.has(key) || needsVerification(this.#session.state(), key));
    const decide = () => {
      const unverified = findUnverified();
      onDecision(this.findObjection(target) || (unverified ? `The server has not confirmed that you are in ${unverified}, and who can read it.` : ''));
    };
    const key = findUnverified();
    if (key === undefined || this.findObjection(target)) decide();
    else if (this.#waiting.has(key)) this.#waiting.get(key)?.push(decide);
    else this.#verify(key, decide);
  }

  /**
   * Records why the user has joined a channel.
   * @param {string} key
   * @param {JoinCause} cause `isRejoin` means that the page has joined by itself. `invitedAt` is the time of the
   *   invitation that the user has accepted.
   */
  noteJoined(key, cause) {
    this.#joins.set(key, cause);
  }

  /**
   * Checks whether a join has reached the channel that it was meant for.
   * @param {Line} line A CHANNELINFO line that has been applied to the state.
   */
  noteChannelInfo({ params: [name = ''] }) {
    const { state, dispatch } = this.#session;
    const key = keyOf(name);
    const [cause, buffer] = [this.#joins.get(key), state().buffers.get(key)];
    this.#joins.delete(key);
    if (!cause || !buffer?.joined) return;
    const { isRejoin, invitedAt } = cause;
    const createdAt = Number(buffer.info?.created);
    const hasCreated = buffer.joinedAt === createdAt;
    if (hasCreated && (invitedAt !== undefined || (isRejoin && wasPrivate(state(), key)))) return this.#undoCreation(name);
    // A new device knows only the names of the account's channels.
    const hasRecreatedListed = hasCreated && isRejoin && state().account !== '';
    const isNewerThanInvitation = invitedAt !== undefined && createdAt > invitedAt;
    if (hasRecreatedListed || isNewerThanInvitation) dispatch({ type: 'channelReplaced', key });
  }

  /** @param {string} name */
  #undoCreation(name) {
    const { state, send, dispatch, now } = this.#session;
    const key = keyOf(name);
    send({ command: 'PART', params: [name] });
    dispatch({ type: 'channelVanished', key });
    const text = `${wasPrivate(state(), key) ? 'The private channel' : 'The channel'} ${name} was deleted with its messages while you were away.`;
    for (const place of new Set([key, state().active])) dispatch({ type: 'note', key: place, kind: 'error', text, now: now() });
  }

  /**
   * Requests a channel's modes. The response follows that to any earlier JOIN.
   * @param {string} key
   * @param {() => void} onVerified
   */
  #verify(key, onVerified) {
    const { exchange, dispatch, isOnline, now } = this.#session;
    const callbacks = [onVerified];
    this.#waiting.set(key, callbacks);
    exchange({ command: 'MODE', params: [key] }, RPL_CREATIONTIME, (lines) => {
      for (const message of lines ?? []) dispatch({ type: 'line', message, now: now(), silent: true });
      this.#waiting.delete(key);
      if (isOnline()) for (const callback of callbacks) callback();
    });
  }

  /** @param {string} target One or more recipients, separated by commas. */
  #keysOf(target) {
    const { support } = this.#session.state();
    return target.split(',').map((name) => keyOf(statusTarget(name, support).target));
  }
}
