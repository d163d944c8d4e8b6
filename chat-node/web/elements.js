// DOM helpers for the type-checked views: element lookup by ID, form submission, error and status lines, and input
// method (IME) detection.

import { setText } from './dom.js';

/**
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`index.html has no element #${id}`);
  return element;
}

/** @param {string} id */
export function dialogById(id) {
  return /** @type {HTMLDialogElement} */ (byId(id));
}

/** @param {string} id */
export function fieldById(id) {
  return /** @type {HTMLInputElement} */ (byId(id));
}

/**
 * @param {string} id The ID of the form.
 * @param {() => void} handle
 */
export function onSubmit(id, handle) {
  byId(id).addEventListener('submit', (event) => {
    event.preventDefault();
    handle();
  });
}

/**
 * Shows an error in an element, or hides the element if the text is empty.
 * @param {string} id
 * @param {string} text
 */
export function setError(id, text) {
  setText(byId(id), text);
  byId(id).hidden = text === '';
}

/**
 * Sets the text of a status line.
 * @param {string} id
 * @param {string} text
 */
export function setStatus(id, text, { isProblem = false } = {}) {
  setText(byId(id), text);
  byId(id).classList.toggle('problem', isProblem);
}

/**
 * Returns whether a key event belongs to an IME composition. Safari reports the Enter that confirms a word
 * after the composition has ended, and identifies it only by key code 229.
 * @param {KeyboardEvent} event
 */
export function isComposing(event) {
  return event.isComposing || event.keyCode === 229;
}
