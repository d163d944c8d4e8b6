// Renders people as a list of buttons, each with the display name and the account.

import { nameNode } from '../accounts/name-view.js';
import { h } from '../dom.js';
import { isComposing } from '../elements.js';
import { isNamed, stepOption } from './matching.js';

/** @import { Person } from './matching.js' */

/**
 * @param {Person} person
 * @param {() => void} onclick
 */
export function personItem(person, onclick) {
  const { name, account, displayName } = person;
  const note = account === '' ? 'guest' : `online as ${name}`;
  const button = h(
    'button',
    { type: 'button', class: 'option', 'data-name': name, onclick },
    h('span', { class: 'option-name' }, nameNode(account || name, displayName)),
    isNamed(person, account) ? null : h('span', { class: 'option-note' }, note),
  );
  return h('li', {}, button);
}

/**
 * Lets the arrow keys move the focus through the fields and options of a dialog.
 * @param {HTMLElement} dialog
 */
export function addArrowNavigation(dialog) {
  dialog.addEventListener('keydown', (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step || isComposing(event)) return;
    event.preventDefault();
    const stops = /** @type {HTMLElement[]} */ ([...dialog.querySelectorAll('input, .option')]);
    const focusedIndex = stops.findIndex((stop) => stop === document.activeElement);
    stops[stepOption(focusedIndex, step, stops.length)].focus();
  });
}
