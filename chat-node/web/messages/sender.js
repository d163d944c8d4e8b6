// Sends messages and reactions through the outbox, and tracks each until the server has stored or rejected
// it.

import { Reuploads } from '../attachments/reuploads.js';
import { fold, parseSource, textCapacity } from '../irc.js';
import { Outbox, messageLine } from '../outbox.js';
import { isReaction } from './message-items.js';
import { MULTILINE, asMultiline, planMessages } from './multiline.js';

/** @import { Line, OutboxEntry, Outgoing, Refusal, Session } from '../types.js' */
/** @import { PrivacyGuard } from '../channels/privacy-guard.js' */
/** @import { Redactions } from './redactions.js' */

const OUTBOX_FULL = 'Too many messages are waiting to be sent. Wait for the connection, or discard some.';
const NO_MULTILINE = 'This server takes no long messages at present. Send it again, as separate lines.';

export class Sender {
  reuploads = new Reuploads();
  #session;
  #redactions;
  #privacy;
  #outbox = new Outbox();
  /** @type {unknown} */
  #retryTimer = null;

  /**
   * @param {Session} session
   * @param {Redactions} redactions
   * @param {PrivacyGuard} privacy
   */
  constructor(session, redactions, privacy) {
    this.#session = session;
    this.#redactions = redactions;
    this.#privacy = privacy;
    this.restore();
    if (this.entries.length < session.store.record.outbox.length) this.#save();
  }

  /** @returns {OutboxEntry[]} */
  get entries() {
    return this.#outbox.all();
  }

  /** Reloads the outbox from the session store, and cancels any scheduled retry. */
  restore() {
    this.#outbox = new Outbox(this.#session.store.record);
    this.reuploads.retain(this.entries);
    this.#stopRetrying();
  }

  /**
   * Queues a text for sending. If any part cannot be sent, sends nothing, shows the reason and returns false.
   * @param {Outgoing} outgoing
   */
  send(outgoing) {
    const { dispatch, now, isOnline, note } = this.#session;
    const { pieces, refusal } = this.#plan(outgoing, this.#outbox.space);
    if (refusal) {
      note('error', `Nothing was sent. ${refusal}`);
      return false;
    }
    for (const text of pieces) {
      const entry = this.#outbox.add({ ...outgoing, text, time: now() });
      dispatch({ type: 'outgoing', entry });
      if (isOnline() && this.#retryTimer === null) this.#sendEntry(entry);
    }
    this.#save();
    return true;
  }

  /**
   * Sends a failed message again, as a new message.
   * @param {number} id
   * @param {string} [newText]
   */
  resend(id, newText) {
    const entry = this.#outbox.get(id);
    if (!entry) return;
    const { target, kind, about, replaces, written } = entry;
    const text = newText ?? entry.text;
    // Discard the entry only if it can be resent, because it holds the only copy of the text.
    if (!this.#plan({ ...entry, text }, this.#outbox.space + 1).refusal) this.discard(id);
    this.send({ target, kind, text, about, replaces, written });
  }

  /** @param {number} id */
  discard(id) {
    const entry = this.#outbox.remove(id);
    if (!entry) return;
    this.#session.dispatch({ type: 'discarded', id, target: entry.target });
    this.#save();
  }

  /** Sends the queued messages and deletions. Called when a session starts or resumes, and on retries. */
  flush() {
    this.#stopRetrying();
    // Messages that may have arrived are sent again only if the server recognizes repeated ids.
    const canRepeat = this.#session.state().caps.has('chatroom.dev/id');
    for (const entry of this.#outbox.unsent()) {
      if (canRepeat || !entry.tried || entry.state === 'waiting') this.#sendEntry(entry);
    }
    this.#save();
    this.#redactions.flush();
  }

  /**
   * Marks sent but unacknowledged messages as unconfirmed after the session is lost. The server can no longer
   * deduplicate them by ID.
   */
  loseSession() {
    for (const entry of this.#outbox.markUnconfirmed()) {
      // History will show whether a reaction has arrived.
      if (isReaction(entry.kind)) this.discard(entry.id);
      else this.#showOutcome(entry);
    }
    this.#save();
  }

  /**
   * Acknowledges corrections whose echo was lost but which appear in history, so that their earlier versions
   * are deleted.
   */
  noteHistory() {
    for (const entry of this.entries) {
      const earlier = entry.state === 'unsure' && entry.replaces?.at(-1);
      if (!earlier) continue;
      const items = this.#session.state().buffers.get(fold(entry.target))?.items ?? [];
      const stored = items.find(
        ({ self, msgid, text, replaces }) => self && msgid && text === entry.text && replaces?.at(-1) === earlier,
      );
      if (stored) this.#showOutcome(this.#acknowledge(entry.id), stored.msgid);
    }
  }

  /**
   * Acknowledges an outgoing message if the line is its echo or reports it as a duplicate.
   * @param {Line} line
   * @param {number} ownId
   */
  noteLine({ command, params, source }, ownId) {
    if (command === 'NOTE' && params[1] === 'DUPLICATE') {
      const entry = this.#acknowledge(Number(params[2]));
      if (entry) this.#showOutcome({ ...entry, state: 'acknowledged', reason: '' }, params[3]);
    } else if (['PRIVMSG', 'NOTICE', 'TAGMSG'].includes(command)) {
      if (fold(parseSource(source).nick) === fold(this.#session.state().nick)) this.#acknowledge(ownId);
    }
  }

  /**
   * Handles an error reply to an outgoing message. Returns false if the error does not refer to an outbox
   * entry.
   * @param {Line} line
   * @param {number} ownId
   * @param {Refusal & { textForMessage?: string }} error
   */
  takeError({ command, params }, ownId, error) {
    const named = command === 'FAIL' ? Number(params.slice(2, -1).find((word) => /^\d+$/.test(word)) ?? 0) : 0;
    const unlabelled = !this.#session.state().caps.has('labeled-response') && error.subject !== '';
    const id = ownId || named || (unlabelled ? (this.#outbox.oldestUnacknowledged(error.subject)?.id ?? 0) : 0);
    const entry = this.#outbox.get(id);
    if (!entry) return false;
    const text = error.textForMessage ?? error.text;
    if (error.temporary) {
      this.#showOutcome(this.#outbox.postpone(id, text));
      this.#retryTimer ??= this.#session.setTimeout(() => {
        this.#retryTimer = null;
        if (this.#session.isOnline()) this.flush();
      }, this.#outbox.nextRetryMs());
    } else if (isReaction(entry.kind)) {
      this.discard(id);
      this.#session.note('error', `Your reaction was not sent. ${text}`);
    } else {
      const failed = this.#outbox.fail(id, text);
      if (error.code === 'FILE_DELETED' && this.reuploads.canRenew(failed.text)) this.#resendWithNewFiles(failed);
      else this.#showOutcome(failed);
    }
    this.#save();
    return true;
  }

  /**
   * Uploads the files of a failed message again, and then sends it. The entry stays failed meanwhile, because the files
   * do not survive a reload.
   * @param {OutboxEntry} entry
   */
  async #resendWithNewFiles(entry) {
    this.#showOutcome({ ...entry, state: 'waiting', reason: 'The upload has expired, and is being repeated.' });
    const isUnchanged = () => this.#outbox.get(entry.id) === entry;
    try {
      const text = await this.reuploads.renew(entry.text);
      if (isUnchanged()) this.resend(entry.id, text);
      if (isUnchanged()) this.#showOutcome(entry);
    } catch (error) {
      if (isUnchanged()) this.#showOutcome({ ...entry, reason: /** @type {Error} */ (error).message });
    }
  }

  /**
   * @param {Outgoing} outgoing
   * @param {number} space The number of free slots in the outbox.
   */
  #plan(outgoing, space) {
    const { pieces, problem } = planMessages(outgoing, this.#session.state());
    const refusal =
      problem ||
      this.#privacy.findObjection(outgoing.target) ||
      (outgoing.replaces && pieces.length > 1 && 'A correction must fit into one message. Shorten it.') ||
      (pieces.length > space && OUTBOX_FULL);
    return { pieces, refusal };
  }

  /** @param {OutboxEntry} entry */
  #sendEntry(entry) {
    this.#privacy.authorize(entry.target, (objection) => {
      // While it waited, the entry may have been acknowledged, discarded or sent.
      if (this.#outbox.get(entry.id) !== entry) return;
      if (objection === '') this.#transmit(entry);
      else if (isReaction(entry.kind)) this.discard(entry.id);
      else this.#showOutcome(this.#outbox.fail(entry.id, objection));
      this.#save();
    });
  }

  /** @param {OutboxEntry} entry */
  #transmit(entry) {
    const { caps, nick, support } = this.#session.state();
    let line = messageLine(entry, caps);
    if (line.command !== 'TAGMSG' && entry.kind !== 'action') {
      line = asMultiline(line, `m${entry.id}`, textCapacity({ target: entry.target, nick, support }));
    }
    if (line.batch && !caps.has(MULTILINE)) {
      this.#showOutcome(this.#outbox.fail(entry.id, NO_MULTILINE));
    } else if (this.#session.send(line)) {
      const tried = this.#outbox.markTried(entry.id);
      this.#showOutcome(caps.has('echo-message') ? tried : { ...this.#acknowledge(entry.id), state: 'acknowledged' });
    }
  }

  /**
   * Acknowledges an outbox entry. If the entry is a correction, deletes the previous version. The deletion
   * waits for the acknowledgement so that a failed correction leaves the message intact.
   * @param {number} id
   */
  #acknowledge(id) {
    if (!this.#outbox.get(id)) return undefined;
    const entry = this.#outbox.acknowledge(id);
    this.reuploads.retain(this.entries);
    if (entry.replaces) this.#redactions.add(entry.target, entry.replaces.at(-1));
    this.#save();
    return entry;
  }

  /**
   * @param {OutboxEntry} entry
   * @param {string} [msgid]
   */
  #showOutcome({ id, target, state: outcome, reason }, msgid) {
    this.#session.dispatch({ type: 'outcome', id, target, outcome, reason, msgid });
  }

  #stopRetrying() {
    this.#session.clearTimeout(this.#retryTimer);
    this.#retryTimer = null;
  }

  #save() {
    this.#session.store.update({ nextId: this.#outbox.nextId, outbox: this.#outbox.all() });
  }
}
