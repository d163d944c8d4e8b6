// Creates private channels. IRC has no command for that: JOIN creates a public channel or enters an existing one, and
// other users can join until the modes are set.

import { keyOf } from '../conversations.js';
import { fold } from '../irc.js';
import { CHANNEL_ARCHIVED } from './archives.js';
import { RESTRICT_TOPIC_MODE } from './channel-info.js';
import { PRIVATE_MODES } from './channel-modes.js';

/** @import { Refusal, Session, State } from '../types.js' */
/** @import { ChannelLifetimes } from './channel-lifetimes.js' */

const ERR_NOSUCHCHANNEL = '403';
/** JOIN errors that only an existing channel causes. */
const EXISTING_CHANNEL_ERRORS = new Set(['471', '473', '474', '475', '477', '489', CHANNEL_ARCHIVED]);

export class PrivateChannels {
  #session;
  #lifetimes;

  /**
   * @param {Session} session
   * @param {ChannelLifetimes} lifetimes
   */
  constructor(session, lifetimes) {
    this.#session = session;
    this.#lifetimes = lifetimes;
  }

  /**
   * Creates a private channel whose only member is the user, and opens it. Never changes an existing channel.
   * @param {string} name
   * @param {{ keep: boolean }} lifetime
   * @returns {Promise<string>} The problem, or an empty string.
   */
  async create(name, { keep }) {
    const { state, askAsync, send, request, dispatch } = this.#session;
    const lookup = await this.#ask('TOPIC', name);
    if (lookup?.temporary) return lookup.text;
    if (lookup?.code !== ERR_NOSUCHCHANNEL) return describeConflict(name);

    const { refusal } = await askAsync(this.#lifetimes.joinLines([name], keep)[0]);
    if (refusal?.temporary) return describeInterruption(name, refusal);
    if (refusal) return EXISTING_CHANNEL_ERRORS.has(refusal.code) ? describeConflict(name) : refusal.text;

    // Responses arrive in order, so the state has the members once CHANNELINFO is answered.
    send({ command: 'NAMES', params: [name] });
    const undescribed = await this.#ask('CHANNELINFO', name);
    if (undescribed) return describeInterruption(name, undescribed);
    if (!isCreator(state(), name)) {
      // The channel is secret, or another user has created it since the lookup.
      if (await this.#ask('PART', name)) return `${describeConflict(name)} You have joined the existing channel.`;
      dispatch({ type: 'closed', key: keyOf(name) });
      return `${describeConflict(name)} Its members may have seen you join and leave.`;
    }

    const failure = (await this.#ask('MODE', name, `+${PRIVATE_MODES}`)) ?? (await this.#removeOthers(name));
    if (failure) return describeInterruption(name, failure);
    request({ command: 'MODE', params: [name, `-${RESTRICT_TOPIC_MODE}`] }, keyOf(name), { silent: true });
    dispatch({ type: 'accessAccepted', key: keyOf(name) });
    dispatch({ type: 'selected', key: keyOf(name) });
    return '';
  }

  /**
   * Kicks the users who joined before the channel became private. Returns the problem if one of them remains.
   * @param {string} name
   */
  async #removeOthers(name) {
    const { state } = this.#session;
    const absent = [...(state().buffers.get(keyOf(name))?.absent.values() ?? [])].filter((account) => account !== state().account);
    for (const nick of [...otherMembers(state(), name), ...absent]) await this.#ask('KICK', name, nick, 'This channel is private');
    // A KICK can fail, for example because its target has just changed nick.
    const [remaining] = otherMembers(state(), name);
    return remaining ? { text: `${remaining} has joined without an invitation.` } : null;
  }

  /**
   * Sends a command, and resolves to its refusal or null.
   * @param {string} command
   * @param {string[]} params
   */
  async #ask(command, ...params) {
    return (await this.#session.askAsync({ command, params })).refusal;
  }
}

/**
 * Returns whether the user's latest JOIN has created a channel. Of two joins at its creation time, only the first gets
 * a rank.
 * @param {State} state
 * @param {string} name
 */
function isCreator({ buffers, nick }, name) {
  const buffer = buffers.get(keyOf(name));
  return Boolean(buffer?.members.get(fold(nick))?.modes) && buffer?.joinedAt === Number(buffer?.info?.created);
}

/**
 * Returns the nicks in a channel that do not belong to the user.
 * @param {State} state
 * @param {string} name
 */
function otherMembers({ buffers, nick, account }, name) {
  const members = [...(buffers.get(keyOf(name))?.members.values() ?? [])];
  return members.filter((member) => member.nick !== nick && (account === '' || member.account !== account)).map((member) => member.nick);
}

/** @param {string} name */
function describeConflict(name) {
  return `${name} already exists. Choose another name.`;
}

/**
 * @param {string} name
 * @param {Pick<Refusal, 'text'>} refusal
 */
function describeInterruption(name, { text }) {
  return `${text} If ${name} appears in your list, it may not be private yet. Check its settings and its people before you write.`;
}
