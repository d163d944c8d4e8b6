// Finds the direct conversations in which something was written since the user last read them, on any
// device: first when each had its last message, then how far it was read. No I/O.

import { keyOf } from './conversations.js';
import { isChannel } from './irc.js';
import { readMarkerTime } from './read-markers.js';

const MAX_CONVERSATIONS = 500;

/** Asks for all conversations, from the newest one on. */
export const TARGETS_REQUEST = {
  command: 'CHATHISTORY',
  params: [
    'TARGETS',
    'timestamp=9999-01-01T00:00:00.000Z',
    'timestamp=1970-01-01T00:00:00.000Z',
    String(MAX_CONVERSATIONS),
  ],
};

export class MissedConversations {
  /** The time of the last message, by key, until the read marker is known. */
  #lastTimes = new Map();

  /** Takes a line of the answer to `TARGETS_REQUEST`. Returns the nick whose read marker is needed, if any. */
  noteTarget({ command, params: [, name, time] }, { buffers, support }) {
    if (command !== 'CHATHISTORY' || isChannel(name, support) || buffers.has(keyOf(name))) return '';
    this.#lastTimes.set(keyOf(name), Date.parse(time));
    return name;
  }

  /** Whether this line is the read marker of such a conversation, and is before its last message. */
  isUnread({ command, params: [name = '', marker] }) {
    if (command !== 'MARKREAD') return false;
    const lastTime = this.#lastTimes.get(keyOf(name));
    return this.#lastTimes.delete(keyOf(name)) && (readMarkerTime(marker) ?? 0) < lastTime;
  }
}
