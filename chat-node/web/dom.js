// Creates and updates elements. Text becomes text nodes and is never parsed as markup.

import { nickColours } from './message-view/nick-colours.js';

const SVG = 'http://www.w3.org/2000/svg';

/** SVG paths on a 24-unit grid, drawn for this page. */
const ICONS = {
  menu: 'M4 7h16M4 12h16M4 17h16',
  people:
    'M9 11a3.5 3.5 0 1 0 0-7 3.5 3.5 0 0 0 0 7M2.5 20c0-3.6 2.9-6 6.5-6s6.5 2.4 6.5 6' +
    'M16 4.6a3.4 3.4 0 0 1 0 6M18 14.6c2.1.9 3.5 2.8 3.5 5.4',
  archive: 'M3.5 5h17v4h-17zM5 9v10h14V9M10 13h4',
  lock: 'M5.5 11h13v9h-13zM8.5 11V8a3.5 3.5 0 0 1 7 0v3',
  plus: 'M12 5v14M5 12h14',
  close: 'M6 6l12 12M18 6L6 18',
  send: 'M4 12l16-7-5 15-3.5-6.5z',
  check: 'M5 12.5l4.5 4.5L19 7.5',
  clock: 'M12 7v5l3 2M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18',
  alert: 'M12 8v5M12 16.5v.1M12 3.5l9.5 16.5h-19z',
  down: 'M12 5v14M6 13l6 6 6-6',
  chevron: 'M6 9l6 6 6-6',
  search: 'M11 18a7 7 0 1 0 0-14 7 7 0 0 0 0 14M20 20l-4-4',
  switch: 'M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4',
  bell: 'M6 16v-5a6 6 0 0 1 12 0v5l1.5 2h-15zM10 21h4',
  muted: 'M8.5 6.1A6 6 0 0 1 18 11v3M16 18H4.5L6 16v-5M10 21h4M4 4l16 16',
  settings: 'M4 7h8M16 7h4M4 17h4M12 17h8M14 9a2 2 0 1 0 0-4 2 2 0 0 0 0 4M10 19a2 2 0 1 0 0-4 2 2 0 0 0 0 4',
  invite: 'M10 11a3.5 3.5 0 1 0 0-7 3.5 3.5 0 0 0 0 7M3.5 20c0-3.6 2.9-6 6.5-6s6.5 2.4 6.5 6M19 8v6M16 11h6',
  react: 'M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18M9 9.5v.5M15 9.5v.5M8.5 14.5c1.8 2.2 5.2 2.2 7 0',
  reply: 'M9 6l-5 5 5 5M4 11h10a6 6 0 0 1 6 6v1',
  more: 'M5 11.5v1M12 11.5v1M19 11.5v1',
  edit: 'M4 20l1-4L16.5 4.5l3 3L8 19zM14 7l3 3',
  copy: 'M9 9h11v11H9zM5 15H4V4h11v1',
  delete: 'M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13',
  ignore: 'M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18M5.7 5.7l12.6 12.6',
  devices: 'M13 17H3V5h16v3M6 20h7M16 11h5v9h-5z',
  download: 'M12 4v11M7 10l5 5 5-5M5 20h14',
  link: 'M9.5 14.5l5-5M11 7l1.5-1.5a4.2 4.2 0 0 1 6 6L17 13M13 17l-1.5 1.5a4.2 4.2 0 0 1-6-6L7 11',
  bot: 'M5 9h14v10H5zM12 9V5M9.5 13v1.5M14.5 13v1.5M2 13v2M22 13v2',
  attach: 'M17 8v8a5 5 0 0 1-10 0V6.5a3.3 3.3 0 0 1 6.6 0V16a1.6 1.6 0 0 1-3.2 0V8',
  file: 'M6 3h8l5 5v13H6zM14 3v5h5',
  image: 'M4 5h16v14H4zM4 16l5-5 4 4 2-2 5 5M15.5 9v.1',
  leave: 'M14 4h5v16h-5M4 12h11M11 8l4 4-4 4',
};

/** Creates an element with attributes (`class`, `aria-…`), listeners (`onclick`) and children. */
export function h(name, properties = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(properties)) {
    if (value === undefined || value === null || value === false) continue;
    if (key.startsWith('on')) element.addEventListener(key.slice(2), value);
    else if (key === 'class') element.className = value;
    else element.setAttribute(key, value === true ? '' : String(value));
  }
  element.append(...children.filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

/** Creates an icon. It is hidden from screen readers: the control that contains it has the name. */
export function icon(name) {
  const svg = document.createElementNS(SVG, 'svg');
  svg.setAttribute('viewBox', '0 0 24 24');
  svg.setAttribute('class', 'icon');
  svg.setAttribute('aria-hidden', 'true');
  const path = document.createElementNS(SVG, 'path');
  path.setAttribute('d', ICONS[name]);
  svg.append(path);
  return svg;
}

/** Text for screen readers only. */
export function screenReaderText(text) {
  return h('span', { class: 'sr-only' }, text);
}

/** Sets the text of an element only if it differs, so that live regions are not announced again. */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** The CSS class for the colour of a nick. */
export function tint(nick) {
  return `tint-${nickColours.colourOf(nick)}`;
}

/**
 * Updates the children of `parent` to `wanted`, a list of `{ key, stamp, … }`. `build(entry)` is
 * called for new entries and for those whose stamp has changed. `known` is a Map that keeps the
 * elements between calls. Elements that are in order already are not moved. With `update(element, entry)`,
 * a changed one stays, and so does its focus, or a click on it that is under way.
 */
export function reconcile(parent, known, wanted, build, update) {
  const keys = new Set(wanted.map((entry) => entry.key));
  for (const [key, { element }] of known) {
    if (keys.has(key)) continue;
    element.remove();
    known.delete(key);
  }
  let cursor = parent.firstElementChild;
  for (const entry of wanted) {
    let drawn = known.get(entry.key);
    if (drawn && drawn.stamp !== entry.stamp && update) {
      update(drawn.element, entry);
      drawn.stamp = entry.stamp;
    } else if (drawn && drawn.stamp !== entry.stamp) {
      const element = build(entry);
      if (cursor === drawn.element) cursor = element;
      drawn.element.replaceWith(element);
      drawn = { element, stamp: entry.stamp };
      known.set(entry.key, drawn);
    } else if (!drawn) {
      drawn = { element: build(entry), stamp: entry.stamp };
      known.set(entry.key, drawn);
    }
    if (drawn.element === cursor) cursor = cursor.nextElementSibling;
    else parent.insertBefore(drawn.element, cursor);
  }
}
