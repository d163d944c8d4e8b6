// The message log: draws the open conversation, keeps its scroll position and loads older messages.

import { copyAsWritten } from './message-view/copying.js';
import { h, reconcile, setText } from './dom.js';
import { visibleItems } from './history/excerpt.js';
import { FilePreviews } from './attachments/file-previews.js';
import { buildRow } from './rows-view.js';
import { findMessage, shownItems } from './messages/shown-items.js';
import { rows } from './timeline.js';
import { MAX_UNREAD_TO_OPEN_AT_DIVIDER, dividerTime } from './unread/unread.js';

const NEAR_BOTTOM_PX = 60;
const NEAR_TOP_PX = 300;
const MAX_ANCHORS = 6;
const DAY_CHECK_MS = 30_000;

export class LogView {
  #chat;
  #actions;
  #log = document.getElementById('log');
  #older = document.getElementById('older');
  #rows = document.getElementById('rows');
  #toBottom = document.getElementById('to-bottom');
  #previews = new FilePreviews(this.#log, () => this.#drawnKey !== null && this.render(this.#chat.state));
  #drawnPreviewRevision = 0;
  #drawnRows = new Map();
  #scrollPositions = new Map();
  #drawnKey = null;
  #drawnBuffer = null;
  #drawnMarker = null;
  #atBottom = true;
  #knownHeight = 0;
  #newBelow = 0;
  #drawnItems = null;
  #drawnExcerpt = null;
  #drawnDay = '';
  #doneJump = null;
  /** Until the user scrolls, the log keeps to the “New” divider while history arrives. */
  #followsMarker = false;

  constructor(chat, actions) {
    this.#chat = chat;
    this.#actions = { ...actions, previews: this.#previews };
    this.#log.addEventListener('scroll', () => this.#handleScroll(), { passive: true });
    this.#toBottom.addEventListener('click', () => this.#goToBottom());
    for (const type of ['wheel', 'pointerdown', 'keydown']) {
      this.#log.addEventListener(type, () => (this.#followsMarker = false), { passive: true });
    }
    copyAsWritten(this.#rows);
    // Not one timer for midnight: it would stand still while the computer sleeps.
    setInterval(() => this.#drawnKey !== null && this.render(chat.state), DAY_CHECK_MS);
    new ResizeObserver(() => this.#handleResize()).observe(this.#log);
  }

  /** Draws the changes since the last call. */
  render(state) {
    const buffer = state.buffers.get(state.active);
    const items = visibleItems(state);
    const excerpt = state.excerpt?.items.length > 0 ? state.excerpt : null;
    const day = new Date().toDateString();
    const switched = state.active !== this.#drawnKey;
    const isSame = buffer === this.#drawnBuffer && excerpt === this.#drawnExcerpt && day === this.#drawnDay;
    this.#previews.noteState(state);
    const havePreviewsChanged = this.#previews.revision !== this.#drawnPreviewRevision;
    this.#drawnPreviewRevision = this.#previews.revision;
    if (!switched && isSame && !havePreviewsChanged && state.jump === this.#doneJump) return;
    const addsOldRows = this.#drawnBuffer?.loading === 'before' || Boolean(this.#drawnBuffer?.reloading);
    this.#log.setAttribute('aria-busy', String(switched || addsOldRows || excerpt !== this.#drawnExcerpt));
    if (switched) this.#leaveConversation(state);
    const marker = dividerTime(buffer, excerpt);
    const anchors = switched || this.#atBottom ? [] : this.#visibleAnchors();
    if (
      switched ||
      havePreviewsChanged ||
      items !== this.#drawnItems ||
      marker !== this.#drawnMarker ||
      day !== this.#drawnDay
    ) {
      this.#drawRows(rows(items, { marker, now: Date.now() }));
    }
    this.#drawOlder(
      excerpt ? { ...buffer, loading: '', end: excerpt.hasOlder ? '' : 'reached' } : buffer,
      items,
      state,
    );
    const isBack = this.#drawnExcerpt && !excerpt && !state.jump;
    const hasSent = !switched && this.#hasNewOwnMessage(items);
    if (hasSent) this.#followsMarker = false;
    if (switched || this.#followsMarker) this.#restoreScroll(buffer);
    else if (this.#atBottom || hasSent || isBack) this.#log.scrollTop = this.#log.scrollHeight;
    else this.#restoreAnchor(anchors);
    if (!switched && !this.#atBottom) this.#newBelow += this.#countNew(buffer);
    if (!buffer.catchingUp) this.#followsMarker = false;
    this.#drawnKey = state.active;
    this.#drawnBuffer = buffer;
    this.#drawnItems = items;
    this.#drawnMarker = marker;
    this.#drawnExcerpt = excerpt;
    this.#drawnDay = day;
    if (isBack || hasSent) this.#updateAtBottom();
    this.#jump(state.jump, items);
    this.#drawToBottom();
    this.#loadMore();
  }

  /** Whether the log shows the open conversation, and is not about to move to the divider or to the target of a jump. */
  get isSettled() {
    const { buffers, active, jump } = this.#chat.state;
    const awaitsDivider = this.#followsMarker && buffers.get(active).loading !== '';
    return this.#drawnKey === active && this.#drawnItems === visibleItems(this.#chat.state) && jump === this.#doneJump && !awaitsDivider;
  }

  /** Removes all rows and scroll positions, for a new session. */
  clear() {
    this.#rows.replaceChildren();
    this.#drawnRows.clear();
    this.#scrollPositions.clear();
    this.#drawnKey = null;
    this.#drawnBuffer = null;
    this.#drawnExcerpt = null;
    this.#atBottom = true;
  }

  page(direction) {
    this.#followsMarker = false;
    this.#log.scrollBy({ top: direction * this.#log.clientHeight * 0.85 });
  }

  /** A changed row keeps its element, and the focus stays in the log. */
  #drawRows(wanted) {
    const focused = this.#rows.contains(document.activeElement) ? document.activeElement : null;
    const row = focused?.closest('.row');
    reconcile(
      this.#rows,
      this.#drawnRows,
      wanted.map((each) => (each.item ? { ...each, stamp: each.stamp + this.#previews.stampOf(each.item) } : each)),
      (each) => this.#build(each),
      (element, each) => copyRow(this.#build(each), element),
    );
    if (!focused || focused === document.activeElement) return;
    const reaction = [...row.querySelectorAll('.reaction')].find(
      (each) => each.dataset.reaction === focused.dataset.reaction,
    );
    (row.isConnected ? (reaction ?? row) : this.#log).focus({ preventScroll: true });
  }

  /** Shows the message of a jump, as soon as it is loaded. */
  #jump(jump, items) {
    if (jump === this.#doneJump) return;
    const element = jump && this.#drawnRows.get(findMessage(items, jump.msgid)?.key)?.element;
    if (jump && !element && this.#chat.state.excerpt) return;
    this.#doneJump = jump;
    this.#rows.querySelector('[data-found]')?.removeAttribute('data-found');
    if (!element) return;
    this.#followsMarker = false;
    this.#log.scrollTop = element.offsetTop - this.#log.clientHeight / 3;
    this.#updateAtBottom();
    element.setAttribute('data-found', '');
    element.focus({ preventScroll: true });
  }

  #build(row) {
    const element = buildRow(row, this.#actions);
    element.dataset.row = row.key;
    return element;
  }

  /** The first visible rows and their positions, without dividers and corrections: those move with older rows. */
  #visibleAnchors() {
    const top = this.#log.scrollTop;
    const rows = [...this.#rows.children];
    const first = rows.findIndex((element) => element.offsetTop + element.offsetHeight > top);
    return rows
      .slice(Math.max(first, 0), first + MAX_ANCHORS)
      .filter((element) => !element.classList.contains('divider') && !element.querySelector('.edited'))
      .map((element) => ({ key: element.dataset.row, offset: element.offsetTop - top }));
  }

  #restoreAnchor(anchors) {
    const kept = anchors.find(({ key }) => this.#drawnRows.has(key));
    if (kept) this.#log.scrollTop = this.#drawnRows.get(kept.key).element.offsetTop - kept.offset;
  }

  #leaveConversation(state) {
    const position = this.#atBottom || this.#drawnExcerpt ? null : this.#log.scrollTop;
    if (this.#drawnKey !== null) this.#scrollPositions.set(this.#drawnKey, position);
    for (const key of this.#scrollPositions.keys()) if (!state.buffers.has(key)) this.#scrollPositions.delete(key);
    this.#rows.replaceChildren();
    this.#drawnRows.clear();
    this.#drawnExcerpt = null;
    this.#newBelow = 0;
    // The first conversation of a visit, and a long backlog, stay at the newest message. A button leads to the divider.
    const { unreadWhenOpened } = state.buffers.get(state.active);
    this.#followsMarker = this.#drawnKey !== null && unreadWhenOpened <= MAX_UNREAD_TO_OPEN_AT_DIVIDER;
  }

  #restoreScroll(buffer) {
    const position = this.#scrollPositions.get(this.#chat.state.active);
    const marker = buffer.marker === null ? null : this.#rows.querySelector('.marker');
    if (marker) this.#log.scrollTop = marker.offsetTop - this.#log.clientHeight / 3;
    else this.#log.scrollTop = position ?? this.#log.scrollHeight;
    this.#updateAtBottom();
  }

  /** Whether the user has just sent a message. */
  #hasNewOwnMessage(items) {
    const last = items.at(-1);
    return last?.state === 'pending' && !last.versions && last.key !== this.#drawnItems?.at(-1)?.key;
  }

  /** The messages that have arrived since the last drawing. */
  #countNew(buffer) {
    const count = ({ items }) => shownItems(items).filter((item) => item.live && !item.versions && !item.self).length;
    return Math.max(0, count(buffer) - count(this.#drawnBuffer));
  }

  #handleResize() {
    this.#knownHeight = this.#log.clientHeight;
    if (this.#atBottom) this.#log.scrollTop = this.#log.scrollHeight;
  }

  #handleScroll() {
    // Scroll events precede resize notifications. A growing composer must not count as scrolling back.
    if (this.#log.clientHeight !== this.#knownHeight) this.#handleResize();
    this.#updateAtBottom();
    this.#drawToBottom();
    this.#loadMore();
  }

  #updateAtBottom() {
    const { scrollTop, scrollHeight, clientHeight } = this.#log;
    this.#atBottom = !this.#drawnExcerpt && scrollHeight - scrollTop - clientHeight < NEAR_BOTTOM_PX;
    if (this.#atBottom) this.#newBelow = 0;
  }

  #goToBottom() {
    this.#followsMarker = false;
    this.#chat.history.leaveExcerpt();
    this.#log.scrollTop = this.#log.scrollHeight;
    this.#log.focus();
  }

  #drawToBottom() {
    this.#toBottom.hidden = this.#atBottom;
    const text =
      this.#newBelow === 0 ? 'Latest' : `${this.#newBelow} new ${this.#newBelow === 1 ? 'message' : 'messages'}`;
    setText(document.getElementById('to-bottom-text'), this.#drawnExcerpt ? 'Back to the present' : text);
  }

  #loadMore() {
    const { history, state } = this.#chat;
    if (this.#drawnKey !== state.active) return;
    const { scrollTop, scrollHeight, clientHeight } = this.#log;
    if (scrollTop < NEAR_TOP_PX && !state.excerpt) history.loadOlder(this.#drawnKey);
    if (!this.#drawnExcerpt || this.#drawnExcerpt !== state.excerpt) return;
    if (scrollTop < NEAR_TOP_PX) history.extendExcerpt('BEFORE');
    if (scrollHeight - scrollTop - clientHeight < NEAR_TOP_PX) history.extendExcerpt('AFTER');
  }

  #drawOlder(buffer, items, state) {
    if (buffer.loading !== '') this.#older.replaceChildren(h('p', { class: 'loading' }, 'Loading earlier messages…'));
    else if (items.length === 0) this.#older.replaceChildren(emptyText(buffer, state));
    else if (buffer.end === 'reached')
      this.#older.replaceChildren(h('p', { class: 'beginning' }, beginningText(buffer)));
    else this.#older.replaceChildren();
  }
}

/** Makes `row` look like `changed`. Parts that are the same stay, so that screen readers announce only the others. */
function copyRow(changed, row) {
  row.className = changed.className;
  delete row.dataset.msgid;
  Object.assign(row.dataset, changed.dataset);
  if (changed.title) row.title = changed.title;
  copyChildren(changed, row);
}

function copyChildren(changed, element) {
  const known = [...element.children];
  [...changed.children].forEach((child, at) => {
    const areBoth = (selector) => child.matches(selector) && known[at].matches(selector);
    if (!known[at]) element.append(child);
    else if (areBoth('.said') || areBoth('.reactions')) copyChildren(child, known[at]);
    else if (child.matches('.reaction') && child.dataset.reaction === known[at].dataset.reaction) copyReaction(child, known[at]);
    else if (!isSamePart(child, known[at])) known[at].replaceWith(child);
    known[at] = null;
  });
  for (const rest of known) rest?.remove();
}

/** Updates a reaction's button in place, so that a click on it succeeds while other users react. */
function copyReaction(changed, button) {
  for (const { name, value } of changed.attributes) button.setAttribute(name, value);
  button.replaceChildren(...changed.childNodes);
}

function isSamePart(changed, known) {
  // Previews change as they load, so they are compared by their links.
  if (changed.matches('.files')) return changed.dataset.stamp === known.dataset.stamp;
  return changed.matches('.words, .byline') && changed.isEqualNode(known);
}

function beginningText({ kind, name }) {
  return kind === 'direct'
    ? `This is the beginning of your conversation with ${name}.`
    : `This is the beginning of the stored history of ${name}.`;
}

function emptyText(buffer, { status }) {
  const isUnloaded = buffer.end === '' && (buffer.archive || (buffer.joined && buffer.catchingUp));
  if (isUnloaded && buffer.kind !== 'server') {
    const text =
      status.phase === 'online'
        ? 'The messages could not be loaded. Trying again…'
        : 'The messages will be loaded as soon as you are connected.';
    return h('div', { class: 'empty' }, h('h2', {}, buffer.name), h('p', {}, text));
  }
  if (buffer.archive) return h('div', { class: 'empty' }, h('h2', {}, buffer.name), h('p', {}, 'No messages are stored.'));
  const [title, text] = {
    server: ['No messages yet', 'Messages from the server appear here.'],
    direct: [`You and ${buffer.name}`, 'No messages yet. Only the two of you can read them.'],
    channel: buffer.joined
      ? [`Welcome to ${buffer.name}`, 'No messages yet. Write the first one below.']
      : [
          buffer.name,
          status.phase === 'online' || !buffer.pendingJoin ? 'You are not in this channel.' : 'You will join as soon as you are connected.',
        ],
  }[buffer.kind];
  return h('div', { class: 'empty' }, h('h2', {}, title), h('p', {}, text));
}
