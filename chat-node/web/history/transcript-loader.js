// Loads all messages of a conversation in a time range, for a download.
//
// History is read from the start of the range to the present. A corrected message is stored at the time of its
// correction, so messages of the range can be anywhere after it.

import { fileHostOf } from '../attachments/file-links.js';
import { keyOf } from '../conversations.js';
import { lineItem } from '../messages/message-items.js';
import { isChange, isMessage, isTopicChange, shownItems, withoutRedacted } from '../messages/shown-items.js';
import { updateFileLinks } from './transcript-links.js';

/** @import { Batch, Item, Session, Shown } from '../types.js' */
/**
 * @typedef {object} Range
 * @property {string} conversation
 * @property {number} from Inclusive, in Unix milliseconds. 0 stands for the start of history.
 * @property {number} to Exclusive, in Unix milliseconds.
 *
 * @typedef {object} Content
 * @property {Shown[]} messages The messages and topic changes.
 * @property {string} topic The channel's topic at the time of the download.
 * @property {string} fileHost The room's upload URL, or an empty string if files are turned off.
 * @property {boolean} omitsReactions
 * @property {boolean} hasUncheckedLinks Whether links may have an earlier URL of the room.
 *
 * @typedef {Range & Content} Transcript
 */

const MAX_MESSAGES = 100_000;
const MESSAGES_PER_PAGE = 500;
/** Together, these allow half a minute for a reconnection or a failover. */
const MAX_ATTEMPTS = 15;
const RETRY_DELAY_MS = 2_000;

export class TranscriptLoader {
  #session;

  /** @param {Session} session */
  constructor(session) {
    this.#session = session;
  }

  /**
   * Loads a transcript. If any part cannot be loaded, rejects with an error whose message is meant for the user.
   * @param {Range} range
   * @param {AbortSignal} signal
   * @param {(status: string) => void} showProgress
   * @returns {Promise<Transcript>}
   */
  async load(range, signal, showProgress) {
    const { state, now } = this.#session;
    /** @type {Item[]} */
    const items = [];
    let count = 0;
    let omitsReactions = false;
    let isPastRange = false;
    let cursor = `timestamp=${new Date(Math.max(0, range.from - 1)).toISOString()}`;
    for (;;) {
      const page = await this.#loadPage(range.conversation, cursor, signal, showProgress);
      const { messages, tags } = page;
      omitsReactions ||= 'chatroom.dev/reactions-omitted' in tags;
      for (const line of messages) {
        // A transcript is the same for every reader, so it includes ignored users.
        const item = { ...lineItem(state(), line, now()), ignored: false };
        // The first item after the range is retained, so that corrections of later messages are placed after it.
        if (!isPastRange || isChange(item)) items.push(item);
        isPastRange = item.time >= range.to;
        if (!isPastRange && isEntry(item)) count += 1;
        cursor = `msgid=${item.msgid}`;
      }
      if (count > MAX_MESSAGES) {
        throw new Error(
          `The range has more than ${MAX_MESSAGES.toLocaleString('en')} messages. Choose a shorter range.`,
        );
      }
      if (this.#isLastPage(range.conversation, page)) break;
      showProgress(`${countOf(count, 'message')} loaded${isPastRange ? ', checking for later edits' : ''}…`);
    }
    const isInRange = (/** @type {Shown} */ item) => isEntry(item) && range.from <= item.time && item.time < range.to;
    const entries = shownItems(withoutRedacted(items)).filter(isInRange);
    const topic = state().buffers.get(keyOf(range.conversation))?.topic ?? '';
    const fileHost = fileHostOf(state());
    return { ...range, ...(await updateFileLinks(entries, fileHost, signal, showProgress)), topic, fileHost, omitsReactions };
  }

  get #pageSize() {
    return Math.min(MESSAGES_PER_PAGE, Number(this.#session.state().support.CHATHISTORY) || MESSAGES_PER_PAGE);
  }

  /**
   * Returns whether a page reaches the present. A busy conversation may never yield an empty page, so a partly filled
   * page also counts if its last line was received live.
   * @param {string} conversation
   * @param {Batch} page
   */
  #isLastPage(conversation, { messages, tags }) {
    const last = messages.at(-1);
    if (!last) return true;
    if (messages.length >= this.#pageSize || 'chatroom.dev/more' in tags) return false;
    const items = this.#session.state().buffers.get(keyOf(conversation))?.items ?? [];
    return items.some(({ live, msgid }) => live && msgid === last.tags.msgid);
  }

  /**
   * @param {string} conversation
   * @param {string} cursor
   * @param {AbortSignal} signal
   * @param {(status: string) => void} showProgress
   */
  async #loadPage(conversation, cursor, signal, showProgress) {
    const { askAsync, setTimeout } = this.#session;
    const request = { command: 'CHATHISTORY', params: ['AFTER', conversation, cursor, String(this.#pageSize)] };
    for (let attempt = 1; ; attempt += 1) {
      const { refusal, batch } = await askAsync(request);
      signal.throwIfAborted();
      if (batch) return batch;
      if (refusal?.code === 'INVALID_TARGET') {
        throw new Error(`You cannot read the history of ${conversation}. If it is a channel, join it and try again.`);
      }
      if (attempt === MAX_ATTEMPTS) {
        throw new Error(refusal?.temporary ? refusal.text : 'The server cannot read the history. Try again later.');
      }
      showProgress('The history is not available at the moment. Trying again…');
      await new Promise((resolve) => setTimeout(() => resolve(undefined), RETRY_DELAY_MS));
      signal.throwIfAborted();
    }
  }
}

/**
 * Describes the size of a transcript, such as `12 messages and 1 topic change`.
 * @param {Shown[]} entries
 */
export function countEntries(entries) {
  const topicCount = entries.filter(isTopicChange).length;
  const messages = countOf(entries.length - topicCount, 'message');
  return topicCount > 0 ? `${messages} and ${countOf(topicCount, 'topic change')}` : messages;
}

/**
 * @param {number} count
 * @param {string} noun
 */
function countOf(count, noun) {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;
}

/** @param {Item} item */
function isEntry(item) {
  return isMessage(item) || isTopicChange(item);
}
