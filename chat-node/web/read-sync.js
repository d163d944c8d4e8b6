// Tells the server how far the user has read, for the account's other devices.

import { keyOf } from './conversations.js';
import { isService } from './services.js';
import { readTime } from './unread.js';

/** @import { Buffer, Line, Session } from './types.js' */

/** Read markers are stored by the room, so they are sent together, at most this often. */
const MARK_READ_EVERY_MS = 3_000;

export class ReadSync {
  #session;
  /** @type {Set<symbol>} The conversations that were read further than the server knows. */
  #read = new Set();
  /** @type {Set<symbol>} The channels for which the server has no marker. */
  #unmarked = new Set();
  /** @type {Map<symbol, number>} What this connection has sent. */
  #sent = new Map();
  /** @type {unknown} */
  #timer = null;

  /** @param {Session} session */
  constructor(session) {
    this.#session = session;
  }

  /** Without an account, nobody has a second device. */
  get isKept() {
    const { store, state, isOnline } = this.#session;
    return store.record.signedIn && isOnline() && state().caps.has('draft/read-marker');
  }

  /** To be called after each change of the state. */
  noteState() {
    const { active, visible, buffers } = this.#session.state();
    const buffer = buffers.get(active);
    if (!buffer || !visible || buffer.kind === 'server' || !this.isKept || isService(buffer.name)) return;
    if (this.#isAhead(buffer, buffer.readUpTo)) this.#schedule(this.#read, buffer);
  }

  /**
   * A channel without a marker gets one, though it may be empty or never opened: tomorrow's messages are counted from it.
   * @param {Line} line
   */
  noteLine({ command, params: [name = '', marker] }) {
    if (command !== 'MARKREAD' || marker !== '*' || !this.isKept) return;
    const buffer = this.#session.state().buffers.get(keyOf(name));
    if (buffer?.kind === 'channel') this.#schedule(this.#unmarked, buffer);
  }

  /**
   * Asks how far a conversation was read elsewhere.
   * @param {Buffer} buffer
   */
  refresh({ kind, name }) {
    if (this.isKept && kind !== 'server') this.#session.request({ command: 'MARKREAD', params: [name] }, keyOf(name));
  }

  /** What the lost connection has sent may not have arrived. */
  forgetSent() {
    for (const id of this.#sent.keys()) this.#read.add(id);
    this.#sent.clear();
  }

  flush() {
    this.#session.clearTimeout(this.#timer);
    this.#timer = null;
    if (!this.isKept) return;
    for (const [key, buffer] of this.#session.state().buffers) {
      const time = readTime(buffer);
      const isRead = this.#read.has(buffer.id);
      if (time === null || !(isRead || this.#unmarked.has(buffer.id)) || !this.#isAhead(buffer, time)) continue;
      const line = { command: 'MARKREAD', params: [buffer.name, `timestamp=${new Date(time).toISOString()}`] };
      if (isRead) this.#session.send(line);
      else this.#session.request(line, key);
      this.#sent.set(buffer.id, time);
    }
    this.#read.clear();
    this.#unmarked.clear();
  }

  /**
   * @param {Buffer} buffer
   * @param {number | null} time
   */
  #isAhead({ id, toldUpTo }, time) {
    return time !== null && time > Math.max(toldUpTo, this.#sent.get(id) ?? 0);
  }

  /**
   * @param {Set<symbol>} due
   * @param {Buffer} buffer
   */
  #schedule(due, { id }) {
    due.add(id);
    this.#timer ??= this.#session.setTimeout(() => this.flush(), MARK_READ_EVERY_MS);
  }
}
