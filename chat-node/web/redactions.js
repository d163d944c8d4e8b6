// Deletes messages (IRCv3 draft/message-redaction). A deletion is stored and repeated until the server has answered it.

/** @import { Refusal, Session } from './types.js' */
/** @typedef {{ target: string, msgid: string, reason: string, tried?: boolean }} Redaction */

const RETRY_MS = 5_000;

export class Redactions {
  #session;
  /** @type {Set<string>} The msgids whose answer this connection waits for. */
  #asked = new Set();
  /** @type {unknown} */
  #timer = null;

  /** @param {Session} session */
  constructor(session) {
    this.#session = session;
  }

  /**
   * @param {string} target
   * @param {string} msgid
   * @param {string} reason
   */
  add(target, msgid, reason = '') {
    this.#save([...this.#without(msgid), { target, msgid, reason }]);
    this.flush();
  }

  flush() {
    if (!this.#session.isOnline()) return;
    for (const redaction of this.#waiting.filter(({ msgid }) => !this.#asked.has(msgid))) {
      const { target, msgid, reason } = redaction;
      this.#asked.add(msgid);
      this.#save(this.#waiting.map((each) => (each.msgid === msgid ? { ...each, tried: true } : each)));
      const params = [target, msgid, ...(reason === '' ? [] : [reason])];
      this.#session.ask({ command: 'REDACT', params }, (refusal) => this.#takeAnswer(redaction, refusal));
    }
  }

  /** @returns {Redaction[]} */
  get #waiting() {
    return this.#session.store.record.redactions;
  }

  /**
   * @param {Redaction} redaction As it was before this attempt.
   * @param {Refusal | null} refusal
   */
  #takeAnswer({ msgid, tried }, refusal) {
    const { setTimeout, clearTimeout, note } = this.#session;
    this.#asked.delete(msgid);
    if (refusal?.temporary) {
      if (!tried && refusal.code === 'READ_ONLY')
        note('info', 'The message is deleted as soon as the server can store changes.');
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.flush(), RETRY_MS);
      return;
    }
    this.#save(this.#without(msgid));
    // An earlier attempt may have succeeded.
    if (refusal && !(tried && refusal.code === 'UNKNOWN_MSGID')) note('error', refusal.text);
  }

  /** @param {string} msgid */
  #without(msgid) {
    return this.#waiting.filter((each) => each.msgid !== msgid);
  }

  /** @param {Redaction[]} redactions */
  #save(redactions) {
    this.#session.store.update({ redactions });
  }
}
