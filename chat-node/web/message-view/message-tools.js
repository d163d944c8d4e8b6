// Message selection by arrow keys, tap or mouse hover. All messages share one toolbar, so that Tab does not
// stop at every message.

import { byId } from '../elements.js';

/**
 * @typedef {object} Actions Toolbar callbacks. `key` identifies a row in the message log.
 * @property {(key: string) => boolean} canAnswer
 * @property {(key: string) => void} reply
 * @property {(key: string, anchor: DOMRect, part: 'all' | 'reactions') => void} openMenu
 * @property {() => void} leave Returns the focus to the message field.
 */

const MESSAGE_SELECTOR = '.row.message, .row.topic-change';

export class MessageTools {
  #actions;
  #log = byId('log');
  #toolbar = byId('message-tools');
  /** @type {HTMLElement | null} */
  #row = null;

  /** @param {Actions} actions */
  constructor(actions) {
    this.#actions = actions;
    this.#log.addEventListener('keydown', (event) => this.#handleKey(event));
    this.#log.addEventListener('focusin', ({ target }) => this.#select(rowOf(target)));
    this.#log.addEventListener(
      'pointermove',
      (event) => event.pointerType === 'mouse' && this.#select(rowOf(event.target)),
    );
    this.#log.addEventListener('scroll', () => this.render(), { passive: true });
    this.#log.parentElement?.addEventListener('pointerleave', ({ pointerType }) => {
      // Keep the selection while a menu is open: the menu covers the log and applies to the selected message.
      if (pointerType === 'mouse' && !document.querySelector('dialog[open]'))
        this.#select(rowOf(document.activeElement));
    });
    byId('say').addEventListener('focus', () => this.#select(null));
    // Keep the focus on the message, so that the focus returns there when the menu closes.
    this.#toolbar.addEventListener('mousedown', (event) => event.preventDefault());
    byId('tool-react').addEventListener('click', () => this.#openMenu(this.#row, 'reactions'));
    byId('tool-reply').addEventListener('click', () => actions.reply(this.#row?.dataset.row ?? ''));
    byId('tool-more').addEventListener('click', () => this.#openMenu(this.#row, 'all'));
  }

  /** Moves the focus to the last message on the screen. */
  enter() {
    const { bottom } = this.#log.getBoundingClientRect();
    (this.#messages().findLast((row) => row.getBoundingClientRect().top < bottom) ?? this.#log).focus();
  }

  /** Positions the toolbar at the selected message, or hides it if that message is out of view. */
  render() {
    const frame = this.#log.getBoundingClientRect();
    const rowRect = this.#row?.isConnected ? this.#row.getBoundingClientRect() : null;
    this.#toolbar.hidden = !rowRect || rowRect.bottom <= frame.top || rowRect.top >= frame.bottom;
    if (!rowRect || this.#toolbar.hidden) return;
    const canAnswer = this.#actions.canAnswer(this.#row?.dataset.row ?? '');
    for (const id of ['tool-react', 'tool-reply']) byId(id).hidden = !canAnswer;
    // Position the toolbar above the message's first line, so that it does not cover the text.
    this.#toolbar.style.top = `${Math.max(0, rowRect.top - frame.top - this.#toolbar.offsetHeight + 6)}px`;
  }

  /** @param {HTMLElement | null} row */
  #select(row) {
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
    this.#select(row);
    const anchor = this.#toolbar.hidden ? row : this.#toolbar;
    this.#actions.openMenu(row.dataset.row ?? '', anchor.getBoundingClientRect(), part);
  }

  /** @returns {HTMLElement[]} */
  #messages() {
    return [.../** @type {NodeListOf<HTMLElement>} */ (this.#log.querySelectorAll(MESSAGE_SELECTOR))];
  }
}

/**
 * @param {EventTarget | null} target
 * @returns {HTMLElement | null}
 */
function rowOf(target) {
  return target instanceof Element ? target.closest(MESSAGE_SELECTOR) : null;
}
