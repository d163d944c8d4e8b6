// The list of a combobox: a text field whose options can be chosen with the keyboard or clicked.

import { h, reconcile } from './dom.js';

/** @typedef {{ key: unknown, content: (Node | null)[] }} Option The key identifies the option across updates. */

export class OptionList {
  #field;
  #list;
  #choose;
  /** @type {Map<unknown, { element: HTMLElement, stamp: unknown }>} */
  #drawn = new Map();

  /**
   * @param {HTMLElement} field
   * @param {HTMLElement} list
   * @param {(index: number) => void} choose Called with the index of a clicked option.
   */
  constructor(field, list, choose) {
    this.#field = field;
    this.#list = list;
    this.#choose = choose;
  }

  /**
   * Shows the options. An option keeps its element, so that a click succeeds even if the list changes during the click.
   * @param {Option[]} options
   * @param {number} selectedIndex The index of the selected option, or -1.
   */
  draw(options, selectedIndex) {
    /** @type {(element: HTMLElement, entry: { content: Option['content'], index: number }) => HTMLElement} */
    const fill = (element, { content, index }) => {
      element.id = `${this.#list.id}-${index}`;
      element.ariaSelected = String(index === selectedIndex);
      element.onclick = () => this.#choose(index);
      element.replaceChildren(...content.filter((node) => node !== null));
      return element;
    };
    const entries = options.map(({ key, content }, index) => ({ key, stamp: content, content, index }));
    const build = (/** @type {typeof entries[0]} */ entry) => fill(h('li', { role: 'option', class: 'option' }), entry);
    reconcile(this.#list, this.#drawn, entries, build, fill);
    const selected = this.#list.children[selectedIndex];
    if (selected) this.#field.setAttribute('aria-activedescendant', selected.id);
    else this.#field.removeAttribute('aria-activedescendant');
    selected?.scrollIntoView({ block: 'nearest' });
  }
}
