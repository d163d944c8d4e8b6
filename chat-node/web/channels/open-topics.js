// Lets every member set the topic of a channel that this page creates. The server creates each channel with the mode
// `t`, as IRC clients expect.

import { keyOf } from '../conversations.js';
import { RESTRICT_TOPIC_MODE } from './channel-info.js';

/** @import { Line, Session } from '../types.js' */

export class OpenTopics {
  #session;
  /** @type {Map<string, number>} The channels that this page has asked to join, by key, with the time of the join or NaN. */
  #joins = new Map();

  /** @param {Session} session */
  constructor(session) {
    this.#session = session;
  }

  /** @param {string[]} names Channels for which this page sends a JOIN. Other devices of the user join channels too. */
  noteJoining(names) {
    for (const name of names) this.#joins.set(keyOf(name), NaN);
  }

  /**
   * Handles a line from the server. A JOIN has created its channel if the CHANNELINFO line that follows it has the time
   * of the JOIN as the channel's creation time.
   * @param {Line} line
   * @param {boolean} isOwn Whether the user is the source of the line.
   */
  noteLine({ command, params: [name = '', , , , created], tags }, isOwn) {
    if (command !== 'JOIN' && command !== 'CHANNELINFO') return;
    const key = keyOf(name);
    if (command === 'JOIN') {
      if (isOwn && this.#joins.has(key)) this.#joins.set(key, Date.parse(tags.time ?? ''));
      return;
    }
    const isCreator = this.#joins.get(key) === Number(created);
    this.#joins.delete(key);
    if (isCreator) this.#session.request({ command: 'MODE', params: [name, `-${RESTRICT_TOPIC_MODE}`] }, key, { silent: true });
  }
}
