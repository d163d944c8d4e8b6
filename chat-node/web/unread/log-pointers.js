// The buttons at the top of the log that lead to the “New” divider, and to mentions that the user has not seen yet.

import { setText } from '../dom.js';
import { byId } from '../elements.js';
import { dividerTime } from './unread.js';

/** @import { Session, State } from '../types.js' */

export class LogPointers {
  #log = byId('log');
  #session;
  /** @type {symbol | undefined} */
  #openId;
  /** @type {string[]} The mentions of the open conversation, oldest first. */
  #mentionIds = [];
  /** @type {Set<string>} The mentions that have been on the screen since the conversation was opened. */
  #seen = new Set();
  #hasSeenDivider = false;
  /** Whether the new messages start before the loaded ones. */
  #isDividerUnloaded = false;

  /**
   * @param {Session} session
   * @param {{ jumpTo(msgid: string): void, jumpToFirstNew(): void }} history
   */
  constructor(session, history) {
    this.#session = session;
    this.#log.addEventListener('scroll', () => this.#draw(), { passive: true });
    byId('to-mention').addEventListener('click', () => {
      const [msgid] = this.#unseen();
      // The message may have been deleted, so that it never comes into view.
      this.#seen.add(msgid);
      history.jumpTo(msgid);
      this.#draw();
    });
    byId('to-new').addEventListener('click', () => {
      if (this.#isDividerUnloaded) history.jumpToFirstNew();
      else this.#log.querySelector('.marker')?.scrollIntoView({ block: 'center' });
      this.#log.focus({ preventScroll: true });
    });
  }

  /**
   * Must be called after the log has been drawn.
   * @param {State} state
   */
  render({ buffers, active, excerpt }) {
    const buffer = buffers.get(active);
    if (buffer?.id !== this.#openId) this.#seen.clear();
    // The divider moves while unread history is loading.
    if (buffer?.id !== this.#openId || buffer?.catchingUp) this.#hasSeenDivider = false;
    this.#openId = buffer?.id;
    this.#isDividerUnloaded = buffer !== undefined && buffer.marker !== null && dividerTime(buffer, excerpt) === null;
    this.#mentionIds = buffer?.mentionIds ?? [];
    this.#draw();
  }

  #unseen() {
    return this.#mentionIds.filter((msgid) => !this.#seen.has(msgid));
  }

  #draw() {
    for (const msgid of this.#unseen()) {
      if (this.#isOnScreen(this.#log.querySelector(`[data-msgid="${CSS.escape(msgid)}"]`))) this.#seen.add(msgid);
    }
    const msgids = this.#mentionIds.filter((msgid) => this.#seen.has(msgid));
    this.#mentionIds = this.#unseen();
    if (msgids.length > 0) this.#session.dispatch({ type: 'mentionsSeen', msgids });
    const count = this.#mentionIds.length;
    byId('to-mention').hidden = count === 0;
    setText(byId('to-mention'), count > 1 ? 'Go to next mention' : 'Go to mention');
    const divider = this.#log.querySelector('.marker');
    this.#hasSeenDivider ||= this.#isOnScreen(divider);
    const isAbove = divider instanceof HTMLElement && divider.offsetTop < this.#log.scrollTop;
    byId('to-new').hidden = !(isAbove || this.#isDividerUnloaded) || this.#hasSeenDivider;
  }

  /** @param {Element | null} row */
  #isOnScreen(row) {
    if (!row) return false;
    const [frame, box] = [this.#log, row].map((element) => element.getBoundingClientRect());
    return box.bottom > frame.top && box.top < frame.bottom;
  }
}
