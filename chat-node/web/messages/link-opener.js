// Opens a link to a message: finds or joins its conversation, and jumps to the message.

import { CHANNEL_ARCHIVED } from '../channels/archives.js';
import { joinLines } from '../channels/channel-keys.js';
import { keyOf } from '../conversations.js';
import { NOT_ANSWERED } from '../error-texts.js';
import { fold } from '../irc.js';
import { parseMessageLink } from './message-links.js';

/** @import { Session } from '../types.js' */
/** @import { MessageLink } from './message-links.js' */
/**
 * @typedef {object} Chat
 * @property {(key: string) => void} select
 * @property {(nick: string) => void} openDirect
 * @property {{ jumpTo(msgid: string): void }} history
 * @property {{ open(name: string): Promise<string | undefined> }} archives
 */

const ERR_NOSUCHCHANNEL = '403';

export class LinkOpener {
  #session;
  #chat;
  /** @type {{ bufferId?: symbol, msgid: string } | null} The jump to make once the conversation is loaded. */
  #pendingJump = null;
  #isFindingConversation = false;

  /**
   * @param {Session} session
   * @param {Chat} chat
   */
  constructor(session, chat) {
    this.#session = session;
    this.#chat = chat;
  }

  /** Whether a link is being opened, and the jump to its message has not started yet. */
  get isOpening() {
    const { buffers, active } = this.#session.state();
    return this.#isFindingConversation || this.#pendingJump?.bufferId === buffers.get(active)?.id;
  }

  /**
   * Opens a link, or tells the user why it cannot be opened.
   * @param {string} query The query of the link's URL.
   */
  async open(query) {
    const link = parseMessageLink(query);
    if (!link) return this.#showProblem('The link is incomplete. Ask its sender to copy it again.');
    this.#isFindingConversation = true;
    const problem = await this.#openConversation(link);
    this.#isFindingConversation = false;
    if (problem) return this.#showProblem(problem);
    const { buffers, active } = this.#session.state();
    this.#pendingJump = { bufferId: buffers.get(active)?.id, msgid: link.msgid };
    this.jumpIfLoaded();
  }

  /**
   * Opens a search result from a channel that the user is not in, which is usually an archived channel.
   * @param {string} name
   * @param {string} msgid
   */
  async openInArchive(name, msgid) {
    if (!(await this.#chat.archives.open(name))) this.#chat.history.jumpTo(msgid);
    else if (this.#session.isOnline()) this.#session.note('error', describeInaccessible(name));
    else this.#session.note('error', NOT_ANSWERED.text);
  }

  /** Makes the pending jump if its conversation is ready. Must be called after the state has changed. */
  jumpIfLoaded() {
    if (!this.#pendingJump || !this.#session.isOnline()) return;
    const { bufferId, msgid } = this.#pendingJump;
    const { buffers, active } = this.#session.state();
    const isStillOpen = buffers.get(active)?.id === bufferId;
    if (isStillOpen && buffers.get(active)?.loading === 'latest') return;
    this.#pendingJump = null;
    if (isStillOpen) this.#chat.history.jumpTo(msgid);
  }

  /**
   * @param {MessageLink} link
   * @returns {Promise<string | undefined> | undefined} The problem, if there is one.
   */
  #openConversation({ channel, participants, peer }) {
    if (channel) return this.#openChannel(channel);
    if (!peer) return this.#openDirect(participants);
    this.#chat.openDirect(peer);
  }

  /**
   * @param {string} name
   * @returns {Promise<string | undefined>} The problem, if there is one.
   */
  async #openChannel(name) {
    const { state, askAsync } = this.#session;
    const isJoined = () => state().buffers.get(keyOf(name))?.joined;
    // JOIN would create a missing channel, so TOPIC checks that the channel exists. Its response also follows the
    // responses to the automatic joins of a new session.
    const lookup = await askAsync({ command: 'TOPIC', params: [name] });
    if (!isJoined()) {
      if (lookup.refusal?.temporary) return lookup.refusal.text;
      if (lookup.refusal?.code === ERR_NOSUCHCHANNEL) return describeInaccessible(name);
      const { refusal } = await askAsync(joinLines(state(), [name])[0]);
      if (refusal?.code === CHANNEL_ARCHIVED) return this.#chat.archives.open(name);
      if (refusal) return refusal.text;
    }
    this.#chat.select(keyOf(name));
  }

  /**
   * @param {string[]} participants
   * @returns {Promise<string | undefined>} The problem, if there is one.
   */
  async #openDirect(participants = []) {
    const { state, askAsync } = this.#session;
    const { account, nick } = state();
    const names = participants.map(fold);
    const ownIndex = names.indexOf(fold(names.includes(fold(account)) ? account : nick));
    if (ownIndex < 0) {
      return `Only ${participants.join(' and ')} can read it. If you are one of them, sign in and open the link again.`;
    }
    const peer = participants[1 - ownIndex];
    const { refusal, batch } = await askAsync({ command: 'CHATHISTORY', params: ['LATEST', peer, '*', '1'] });
    if (refusal && refusal.code !== 'INVALID_TARGET') return refusal.text;
    if (!batch?.messages.length) return `You have no stored conversation with ${peer}.`;
    this.#chat.openDirect(peer);
  }

  /** @param {string} problem */
  #showProblem(problem) {
    // An excerpt would hide the note.
    this.#session.dispatch({ type: 'excerptLeft' });
    this.#session.note('error', `The linked message cannot be opened. ${problem}`);
  }
}

/**
 * Explains a channel that the server hides from the user. The server does not reveal which cause applies.
 * @param {string} name
 */
function describeInaccessible(name) {
  return `${name} no longer exists, or only its members can read it. Ask one of them for an invitation, and accept it first.`;
}
