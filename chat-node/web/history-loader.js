// Loads chat history: the latest messages, older pages, all unread messages, and the context of a jump
// target.

import { keyOf } from './conversations.js';
import { visibleItems } from './excerpt.js';
import { isChannel } from './irc.js';
import { historyLine } from './labeled-requests.js';
import { findMessage } from './shown-items.js';
import { MAX_LOADED_ITEMS } from './timeline.js';
import { latestContiguousHistory } from './unread.js';

/** @import { ReadSync } from './read-sync.js' */
/** @import { Line, Refusal, Session } from './types.js' */
/** @typedef {{ key: string, mode: string, gap: string, outdated?: boolean }} Request */

const CATCH_UP_LINES = 200;
const EXCERPT_LINES = '50';

export class HistoryLoader {
  #session;
  #reads;
  /** @type {Set<string>} Keys of conversations opened only because they may have unread messages. */
  #tentativelyOpened = new Set();

  /**
   * @param {Session} session
   * @param {ReadSync} reads
   */
  constructor(session, reads) {
    this.#session = session;
    this.#reads = reads;
  }

  /** @param {string} key */
  loadLatest(key) {
    this.#request(key, 'latest', '*');
  }

  /**
   * Loads the latest messages of a direct conversation if none are loaded yet.
   * @param {string} key
   */
  loadOpened(key) {
    this.#tentativelyOpened.delete(key);
    const buffer = this.#session.state().buffers.get(key);
    if (buffer?.kind === 'direct' && buffer.end === '' && !buffer.items.some((item) => item.msgid))
      this.loadLatest(key);
  }

  /**
   * Opens and loads a conversation that has history after its read marker. The conversation is closed again
   * if that history contains no unread messages.
   * @param {string} name
   */
  loadMissed(name) {
    if (!this.#session.state().buffers.has(keyOf(name))) this.#tentativelyOpened.add(keyOf(name));
    this.#session.dispatch({ type: 'found', name });
    this.loadLatest(keyOf(name));
  }

  /**
   * Loads messages that are older than the oldest one shown.
   * @param {string} key
   */
  loadOlder(key) {
    const buffer = this.#session.state().buffers.get(key);
    if (!buffer || buffer.end !== '' || buffer.items.length >= MAX_LOADED_ITEMS) return;
    const oldest = buffer.items.find((item) => item.msgid);
    if (oldest) this.#request(key, 'before', `msgid=${oldest.msgid}`);
  }

  /**
   * Fills a history gap by loading the page before the first message that follows the gap.
   * @param {string} key
   * @param {string} gap The key of the gap's item.
   */
  fillGap(key, gap) {
    const items = this.#session.state().buffers.get(key)?.items ?? [];
    const next = items.slice(items.findIndex((item) => item.key === gap)).find((item) => item.msgid);
    this.#request(key, 'before', next ? `msgid=${next.msgid}` : '*', gap);
  }

  /**
   * Handles a page of history. A page without a request contains messages that were stored while the user was
   * offline.
   * @param {{ target: string, messages: Line[] }} page
   * @param {Request | undefined} request
   */
  takePage({ target, messages }, request) {
    const { state, dispatch, now } = this.#session;
    if (request?.outdated) return;
    const key = request?.key ?? keyOf(target);
    if (!request && !isChannel(target, state().support)) dispatch({ type: 'found', name: target });
    const mode = request?.mode ?? (state().buffers.get(key)?.loading || 'latest');
    dispatch({ type: 'history', key, messages, mode, gap: request?.gap, now: now() });
    const buffer = state().buffers.get(key);
    if (buffer?.catchingUp) {
      const { gap, lines } = latestContiguousHistory(buffer);
      this.#request(key, 'before', `msgid=${lines[0].msgid}`, gap?.key, CATCH_UP_LINES);
    } else if (this.#tentativelyOpened.delete(key) && buffer?.unread === 0 && key !== state().active) {
      dispatch({ type: 'closed', key });
    }
  }

  /**
   * Jumps to a message in the active conversation, loading the surrounding messages if needed.
   * @param {string} msgid
   */
  jumpTo(msgid) {
    const { state, dispatch, note } = this.#session;
    const isShown = () => findMessage(visibleItems(state()), msgid) !== undefined;
    if (!isShown()) this.leaveExcerpt();
    dispatch({ type: 'jumped', msgid });
    // The msgid of a quote is untrusted input from the author of the reply.
    const isLoadable = /^[\w.-]{1,64}$/.test(msgid);
    const check = () => {
      if (isShown()) return;
      this.leaveExcerpt();
      note('info', 'That message is not available. It was deleted, or is no longer stored.');
    };
    if (isShown() || !isLoadable) check();
    else this.#requestExcerpt('AROUND', msgid, check);
  }

  /** @param {'BEFORE' | 'AFTER'} direction */
  extendExcerpt(direction) {
    const { excerpt } = this.#session.state();
    if (!excerpt || excerpt.loading || excerpt.items.length >= MAX_LOADED_ITEMS || !this.#session.isOnline()) return;
    const edge =
      direction === 'BEFORE' ? excerpt.hasOlder && excerpt.items[0] : excerpt.hasNewer && excerpt.items.at(-1);
    if (edge && edge.msgid) this.#requestExcerpt(direction, edge.msgid);
  }

  leaveExcerpt() {
    this.#session.dispatch({ type: 'excerptLeft' });
  }

  /**
   * @param {string} direction
   * @param {string} msgid
   * @param {() => void} [loaded]
   */
  #requestExcerpt(direction, msgid, loaded) {
    const { state, dispatch, ask, note, now } = this.#session;
    dispatch({ type: 'excerptRequested' });
    const { buffers, active, jump } = state();
    const params = [direction, buffers.get(active)?.name ?? '', `msgid=${msgid}`, EXCERPT_LINES];
    ask({ command: 'CHATHISTORY', params }, (/** @type {Refusal | null} */ refusal, batch) => {
      // Ignore the response if the user has navigated away, or messages were erased in the meantime.
      if (state().jump !== jump || !state().excerpt) return;
      if (refusal?.temporary) {
        this.leaveExcerpt();
        note('error', refusal.text);
        return;
      }
      dispatch({ type: 'excerptLoaded', direction, messages: batch?.messages ?? [], now: now() });
      loaded?.();
    });
  }

  /**
   * @param {string} key
   * @param {string} mode
   * @param {string} reference
   * @param {string} gap
   * @param {number} [lines]
   */
  #request(key, mode, reference, gap = '', lines) {
    const { state, isOnline, dispatch, request } = this.#session;
    const { buffers, caps, support } = state();
    const buffer = buffers.get(key);
    if (!buffer || buffer.kind === 'server' || buffer.loading !== '' || !isOnline()) return;
    if (!caps.has('draft/chathistory')) {
      dispatch({ type: 'historyRejected', key, final: true });
      return;
    }
    if (buffer.kind === 'direct' && mode === 'latest' && !buffer.reloading) this.#reads.refresh(buffer);
    request(historyLine(buffer.name, reference, support, lines), key, { history: { key, mode, gap } });
    dispatch({ type: 'historyRequested', key, mode });
  }
}
