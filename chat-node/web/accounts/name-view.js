// Renders a user's name: the display name, followed by the nick.

import { h } from '../dom.js';
import { needsNick } from './display-names.js';

/**
 * Returns the content of an element that shows a user. If space is short, the display name is shortened and the nick
 * is not.
 * @param {string} nick
 * @param {string} [displayName]
 * @returns {Node | string}
 */
export function nameNode(nick, displayName = '') {
  if (!needsNick(nick, displayName)) return displayName || nick;
  const name = h('bdi', { class: 'display-name' }, displayName);
  return h('span', { class: 'named', dir: 'ltr' }, name, ' ', h('span', { class: 'named-nick' }, nick));
}

/**
 * Makes `element` show a user, and leaves it alone if it does so already.
 * @param {HTMLElement} element
 * @param {string} nick
 * @param {string} [displayName]
 */
export function setName(element, nick, displayName = '') {
  const content = nameNode(nick, displayName);
  const node = typeof content === 'string' ? document.createTextNode(content) : content;
  if (!element.firstChild?.isEqualNode(node)) element.replaceChildren(node);
}
