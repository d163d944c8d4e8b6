// How a message is chosen: with the arrow keys, by a tap, or under the mouse. One bar of buttons serves all messages,
// so that the Tab key does not stop at each.

import { byId } from './elements.js';

/**
 * @typedef {object} Actions Each takes the key of a row.
 * @property {(key: string) => boolean} canAnswer
 * @property {(key: string) => void} reply
 * @property {(key: string, anchor: DOMRect, part: 'all' | 'reactions') => void} openMenu
 * @property {() => void} leave Goes back to the message field.
 */

const MESSAGE = '.row.message';

export class MessageTools {
  #actions;
  #log = byId('log');
  #bar = byId('message-tools');
  /** @type {HTMLElement | null} */
  #row = null;

  /** @param {Actions} actions */
  constructor(actions) {
    this.#actions = actions;
    this.#log.addEventListener('keydown', (event) => this.#handleKey(event));
    this.#log.addEventListener('focusin', ({ target }) => this.#show(rowOf(target)));
    this.#log.addEventListener(
      'pointermove',
      (event) => event.pointerType === 'mouse' && this.#show(rowOf(event.target)),
    );
    this.#log.addEventListener('scroll', () => this.render(), { passive: true });
    this.#log.parentElement?.addEventListener('pointerleave', ({ pointerType }) => {
      // An open menu covers the log, and is about the chosen message.
      if (pointerType === 'mouse' && !document.querySelector('dialog[open]')) this.#show(rowOf(document.activeElement));
    });
    byId('say').addEventListener('focus', () => this.#show(null));
    // A message that has the focus keeps it, and so gets it back from the menu.
    this.#bar.addEventListener('mousedown', (event) => event.preventDefault());
    byId('tool-react').addEventListener('click', () => this.#openMenu(this.#row, 'reactions'));
    byId('tool-reply').addEventListener('click', () => actions.reply(this.#row?.dataset.row ?? ''));
    byId('tool-more').addEventListener('click', () => this.#openMenu(this.#row, 'all'));
  }

  /** Moves the focus to the last message on the screen. */
  enter() {
    const { bottom } = this.#log.getBoundingClientRect();
    (this.#messages().findLast((row) => row.getBoundingClientRect().top < bottom) ?? this.#log).focus();
  }

  /** Keeps the bar at its message. */
  render() {
    const frame = this.#log.getBoundingClientRect();
    const place = this.#row?.isConnected ? this.#row.getBoundingClientRect() : null;
    this.#bar.hidden = !place || place.bottom <= frame.top || place.top >= frame.bottom;
    if (!place || this.#bar.hidden) return;
    const canAnswer = this.#actions.canAnswer(this.#row?.dataset.row ?? '');
    for (const id of ['tool-react', 'tool-reply']) byId(id).hidden = !canAnswer;
    // Above the first line, which it must not cover.
    this.#bar.style.top = `${Math.max(0, place.top - frame.top - this.#bar.offsetHeight + 6)}px`;
  }

  /** @param {HTMLElement | null} row */
  #show(row) {
    if (row === this.#row) return;
    this.#row?.removeAttribute('data-chosen');
    this.#row = row;
    row?.setAttribute('data-chosen', '');
    this.render();
  }

  /** @param {KeyboardEvent} event */
  #handleKey(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const row = rowOf(event.target);
    if (event.key === 'ArrowUp' || event.key === 'ArrowDown') {
      const rows = this.#messages();
      if (rows.length === 0) return;
      event.preventDefault();
      if (!row) return this.enter();
      const next = rows[rows.indexOf(row) + (event.key === 'ArrowUp' ? -1 : 1)];
      next?.focus({ preventScroll: true });
      next?.scrollIntoView({ block: 'nearest' });
      if (!next && event.key === 'ArrowDown') this.#actions.leave();
    } else if (row && event.target === row && ['Enter', ' ', 'ContextMenu'].includes(event.key)) {
      event.preventDefault();
      this.#openMenu(row, 'all');
    }
  }

  /**
   * @param {HTMLElement | null} row
   * @param {'all' | 'reactions'} part
   */
  #openMenu(row, part) {
    if (!row) return;
    this.#show(row);
    this.#actions.openMenu(row.dataset.row ?? '', (this.#bar.hidden ? row : this.#bar).getBoundingClientRect(), part);
  }

  /** @returns {HTMLElement[]} */
  #messages() {
    return [.../** @type {NodeListOf<HTMLElement>} */ (this.#log.querySelectorAll(MESSAGE))];
  }
}

/**
 * @param {EventTarget | null} target
 * @returns {HTMLElement | null}
 */
function rowOf(target) {
  return target instanceof Element ? target.closest(MESSAGE) : null;
}
