// Points to the conversations that have messages for the user: at the edges of the sidebar for those that are scrolled
// out of view, with a skip link for the keyboard, and with an announcement for screen readers.

import { setText } from '../dom.js';
import { byId } from '../elements.js';
import { conversationOrder } from '../state.js';
import { unreadLabel } from './unread.js';

/** @import { State } from '../types.js' */
/** @typedef {{ key: string, name: string, mentions: number }} Waiting */

export class SidebarPointers {
  #list = byId('conversations');
  /** @type {Waiting[]} In the order of the sidebar. */
  #waiting = [];
  /** The waiting conversations and the order of the tabs when `render` last measured them. */
  #drawnLayout = '';
  #listHeight = 0;

  /** @param {(key: string) => void} select */
  constructor(select) {
    for (const id of ['pointer-above', 'pointer-below', 'skip-to-mention']) {
      byId(id).addEventListener('click', () => select(byId(id).dataset.key ?? ''));
    }
    this.#list.addEventListener('scroll', () => this.drawEdges(), { passive: true });
    new ResizeObserver(() => this.#handleResize()).observe(this.#list);
  }

  /**
   * Must be called after the list has changed.
   * @param {State} state
   */
  render(state) {
    const previous = this.#waiting;
    this.#waiting = conversationOrder(state).flatMap((/** @type {string} */ key) => {
      const buffer = state.buffers.get(key);
      if (!buffer || buffer.mentions === 0 || buffer.level === 'none') return [];
      return [{ key, name: buffer.kind === 'server' ? 'Server' : buffer.name, mentions: buffer.mentions }];
    });
    const others = this.#waiting.filter(({ key }) => key !== state.active);
    const skipLink = byId('skip-to-mention');
    skipLink.hidden = others.length === 0;
    skipLink.dataset.key = others[0]?.key ?? '';
    setText(skipLink, others.length > 0 ? `Go to ${describe(others)}` : '');
    // Only a conversation's first message is announced, so that an alert storm does not talk over everything else.
    const added = others.filter(({ key }) => !previous.some((known) => known.key === key));
    if (added.length > 0 || others.length === 0) setText(byId('mention-status'), describe(added));
    // Measuring forces a layout, which a changed unread count does not need.
    const keys = this.#waiting.length > 0 ? [...this.#list.querySelectorAll('.tab-name')].map((tab) => tab.getAttribute('data-key')) : [];
    const layout = JSON.stringify([this.#waiting, keys]);
    if (layout !== this.#drawnLayout) this.drawEdges();
    this.#drawnLayout = layout;
  }

  /** Updates the pointers at the edges. Must be called when the positions in the list have changed. */
  drawEdges() {
    const { top, bottom } = this.#list.getBoundingClientRect();
    const placed = this.#waiting.flatMap((waiting) => {
      const tab = this.#list.querySelector(`[data-key="${CSS.escape(waiting.key)}"]`);
      return tab ? [{ ...waiting, box: tab.getBoundingClientRect() }] : [];
    });
    // A tab that is cut off, or that would be under a pointer, counts as out of view.
    const hiddenAbove = (/** @type {number} */ edge) => placed.filter(({ box }) => box.top < edge - 1).reverse();
    const hiddenBelow = (/** @type {number} */ edge) => placed.filter(({ box }) => box.bottom > edge + 1);
    const margin = placed[0]?.box.height ?? 0;
    drawPointer('pointer-above', hiddenAbove(top).length > 0 ? hiddenAbove(top + margin) : []);
    drawPointer('pointer-below', hiddenBelow(bottom).length > 0 ? hiddenBelow(bottom - margin) : []);
  }

  /** Keeps the open conversation in view when a notice below the list takes some of its height. */
  #handleResize() {
    const hasGrown = this.#listHeight > 0 && this.#list.clientHeight >= this.#listHeight;
    this.#listHeight = this.#list.clientHeight;
    if (!hasGrown) this.#list.querySelector('.current')?.scrollIntoView({ block: 'nearest' });
    this.drawEdges();
  }
}

/**
 * @param {string} id
 * @param {Waiting[]} hidden The nearest conversation comes first.
 */
function drawPointer(id, hidden) {
  const pointer = byId(id);
  pointer.hidden = hidden.length === 0;
  if (pointer.hidden) return;
  const [nearest] = hidden;
  pointer.dataset.key = nearest.key;
  pointer.setAttribute('aria-label', `Go to ${describe(hidden)}`);
  setText(byId(`${id}-name`), nearest.name);
  setText(byId(`${id}-more`), hidden.length > 1 ? `and ${hidden.length - 1} more` : '');
}

/**
 * Returns a text such as “#ops, 2 for you, and 1 more conversation”.
 * @param {Waiting[]} waiting
 */
function describe([first, ...rest]) {
  if (!first) return '';
  const more = rest.length > 0 ? `, and ${rest.length} more conversation${rest.length > 1 ? 's' : ''}` : '';
  return `${first.name}, ${unreadLabel({ unread: first.mentions })} for you${more}`;
}
