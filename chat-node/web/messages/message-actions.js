// User actions on a message in the active conversation: react, correct and delete.

import { AUDITORIUM_MODE } from '../channels/on-demand-members.js';
import { hasPasswordLine, PASSWORD_IN_TEXT, tidyText } from '../commands.js';
import { byteLength, fold } from '../irc.js';
import { hasRank } from '../members.js';
import { MAX_REACTION_BYTES } from './message-items.js';
import { findOwnReaction } from './reactions.js';
import { isMessage, isTopicChange, shownItems } from './shown-items.js';

/** @import { Buffer, Session, Shown } from '../types.js' */
/** @import { Redactions } from './redactions.js' */
/** @import { Sender } from './sender.js' */

export class MessageActions {
  #session;
  #sender;
  #redactions;

  /**
   * @param {Session} session
   * @param {Sender} sender
   * @param {Redactions} redactions
   */
  constructor(session, sender, redactions) {
    this.#session = session;
    this.#sender = sender;
    this.#redactions = redactions;
  }

  /**
   * Returns the actions that the server's capabilities and the user's channel rank allow on a message.
   * Messages sent to one rank (STATUSMSG) allow none: they are not stored, and a reply would go to the whole
   * channel.
   * @param {Shown} item
   */
  allowed(item) {
    const { caps, nick, support, isOperator } = this.#session.state();
    const { kind, joined, members, archive } = this.#buffer;
    const isRecord = isMessage(item) || isStoredTopicChange(item, support);
    const isStored = isRecord && Boolean(item.msgid) && !item.to && (joined || Boolean(archive)) && kind !== 'server';
    const redacts = isStored && caps.has('draft/message-redaction');
    const member = members.get(fold(nick));
    const isModerator = member ? ['h', 'o'].some((mode) => hasRank(member, mode, support)) : archive?.details?.mayReopen;
    const moderates = kind === 'channel' && (isOperator || isModerator);
    return {
      answer: isStored && isMessage(item) && !archive && caps.has('draft/event-playback'),
      correct: redacts && isMessage(item) && !archive && Boolean(item.self),
      delete: redacts && Boolean(item.self || moderates),
    };
  }

  /** Returns the user's last message in the active conversation, if it can be corrected. */
  lastOwn() {
    const last = shownItems(this.#buffer.items).findLast((item) => item.self && isMessage(item));
    return last && this.allowed(last).correct ? last : undefined;
  }

  /**
   * Adds the user's reaction to a message, or removes it if it is already present.
   * @param {Shown} item
   * @param {string} text
   */
  toggleReaction(item, text) {
    if (!this.allowed(item).answer) return;
    const own = findOwnReaction(item, text);
    const kind = own ? 'unreact' : 'react';
    this.#sender.send({ target: this.#buffer.name, kind, text: own?.text ?? text, about: item.msgid });
  }

  /**
   * Adds a reaction that the user has typed.
   * @param {Shown} item
   * @param {string} input
   */
  react(item, input) {
    const text = input.replace(/[\s\p{Cc}]+/gu, ' ').trim();
    if (byteLength(text) > MAX_REACTION_BYTES) {
      this.#session.note('error', `This reaction is too long: the limit is ${MAX_REACTION_BYTES} bytes. Shorten it.`);
    } else if (text !== '' && !findOwnReaction(item, text)) {
      this.toggleReaction(item, text);
    }
  }

  /**
   * Sends a correction of a message. Returns false if the new text was rejected.
   * @param {Shown} item
   * @param {string} input
   */
  correct({ kind, text: before, msgid = '', versions = [], about, time }, input) {
    const text = tidyText(input);
    if (text === before) return true;
    if (hasPasswordLine(text, this.#session.state().support)) {
      this.#session.note('error', PASSWORD_IN_TEXT);
      return false;
    }
    const target = this.#buffer.name;
    const replaces = [...versions, msgid];
    return this.#sender.send({
      target,
      kind: kind === 'message' ? 'privmsg' : kind,
      text,
      about,
      replaces,
      written: time,
    });
  }

  /**
   * Deletes a message, along with any earlier versions that its author has not deleted.
   * @param {Shown} item
   * @param {string} reason
   */
  delete({ msgid = '', versions = [] }, reason = '') {
    const { name, items } = this.#buffer;
    const remainingVersions = items.filter((item) => isMessage(item) && versions.includes(item.msgid ?? ''));
    const msgids = [...remainingVersions.map((item) => item.msgid ?? ''), msgid];
    for (const id of msgids) this.#redactions.add(name, id, reason);
    if (!this.#session.isOnline()) this.#session.note('info', 'The message is deleted as soon as you are connected.');
  }

  get #buffer() {
    const { buffers, active } = this.#session.state();
    return /** @type {Buffer} */ (buffers.get(active));
  }
}

/**
 * Returns whether an item is a topic change that history stores. A topic from the room's settings has the server as
 * its source, and is never stored.
 * @param {Shown} item
 * @param {Record<string, string>} support
 */
function isStoredTopicChange(item, support) {
  // No ISUPPORT token announces topic history, but it has the same feature level as auditoriums.
  const storesTopics = Boolean(support.CHANMODES?.includes(AUDITORIUM_MODE));
  return isTopicChange(item) && storesTopics && Boolean(item.source?.includes('!'));
}
