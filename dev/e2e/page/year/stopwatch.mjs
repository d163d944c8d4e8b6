// Measures how long a page takes to show something, to the frame.

/** @import { Page } from '../page.mjs' */

/**
 * Waits until `condition` holds in the page. Returns the Unix time, in milliseconds, after the frame that shows it.
 * @param {Page} page
 * @param {string} what The awaited state, for the error after a timeout.
 * @param {(...args: any[]) => unknown} condition
 * @param {...unknown} args
 * @returns {Promise<number>}
 */
export function timeWhen(page, what, condition, ...args) {
  const source = `(...args) => { ${isOnScreen}; return (${watchFrames})(() => (${condition})(...args)); }`;
  return page.until(what, source, ...args);
}

/**
 * Like `timeWhen`, until an element that matches `selector` and contains `text` is on the screen.
 * @param {Page} page
 * @param {string} selector
 */
export function timeWhenShown(page, selector, text = '') {
  const condition = (/** @type {string} */ all, /** @type {string} */ wanted) =>
    [...document.querySelectorAll(all)].some((element) => element.textContent.includes(wanted) && isOnScreen(element));
  return timeWhen(page, `${selector} is on the screen${text && ` with “${text}”`}`, condition, selector, text);
}

/**
 * Runs in the page. Returns whether the middle of an element is on the screen, and not covered.
 * @param {Element} element
 */
function isOnScreen(element) {
  const { left, top, width, height } = element.getBoundingClientRect();
  return element.contains(document.elementFromPoint(left + width / 2, top + height / 2));
}

/**
 * Runs in the page. Checks `condition` in each frame for a second. Resolves to the time of success, or to 0.
 * @param {() => unknown} condition
 */
function watchFrames(condition) {
  const deadline = Date.now() + 1_000;
  return new Promise((resolve) => {
    const check = () => {
      // This task runs right after the frame. A timer would also wait for all queued WebSocket messages.
      if (condition()) resolve(window.scheduler.postTask(Date.now, { priority: 'user-blocking' }));
      else if (Date.now() > deadline) resolve(0);
      else requestAnimationFrame(check);
    };
    requestAnimationFrame(check);
  });
}
