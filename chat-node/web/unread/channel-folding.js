// The heading of the sidebar's channels, which hides the channels that have nothing unread.

import { h, icon } from '../dom.js';

const STORAGE_KEY = 'chatroom.unread-channels-only';

export class ChannelFolding {
  isFolded;
  #storage;
  #onChange;

  /**
   * @param {Storage | null} storage
   * @param {() => void} onChange
   */
  constructor(storage, onChange) {
    this.#storage = storage;
    this.#onChange = onChange;
    this.isFolded = Boolean(storage?.getItem(STORAGE_KEY));
  }

  buildHeading() {
    const button = h('button', { type: 'button', id: 'fold-channels' }, icon('chevron'), h('span'));
    const draw = () => {
      button.setAttribute('aria-expanded', String(!this.isFolded));
      button.title = this.isFolded ? 'Show all channels' : 'Show only unread channels';
      button.lastChild.textContent = this.isFolded ? 'Unread channels' : 'Channels';
    };
    button.addEventListener('click', () => {
      this.#toggle();
      draw();
    });
    draw();
    return h('h2', {}, button);
  }

  #toggle() {
    this.isFolded = !this.isFolded;
    try {
      if (this.isFolded) this.#storage?.setItem(STORAGE_KEY, 'yes');
      else this.#storage?.removeItem(STORAGE_KEY);
    } catch {
      // The choice then lasts until the page is closed.
    }
    this.#onChange();
  }
}
