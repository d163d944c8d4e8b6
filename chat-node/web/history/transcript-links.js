// Gives the file links of a transcript the room's current URL.

import { confirmFiles, findForeignLinks, withCurrentLinks } from '../attachments/moved-files.js';

/** @import { Shown } from '../types.js' */

/** Leaves some of a browser's six HTTP/1.1 connections to the page. */
const MAX_CONCURRENT_REQUESTS = 4;

/**
 * Returns the messages with current links. If the file storage is unavailable, the remaining links stay as they are,
 * and `hasUncheckedLinks` is set.
 * @param {Shown[]} messages
 * @param {string} fileHost The room's upload URL, or an empty string if files are turned off.
 * @param {AbortSignal} signal
 * @param {(status: string) => void} showProgress
 */
export async function updateFileLinks(messages, fileHost, signal, showProgress) {
  const updated = [...messages];
  const linksOf = (/** @type {Shown} */ { topic, text = '' }) => findForeignLinks(topic ?? text, fileHost);
  const links = messages.flatMap((message, index) => linksOf(message).map((link) => ({ ...link, index })));
  let hasUncheckedLinks = false;
  for (let at = 0; at < links.length && !hasUncheckedLinks; at += MAX_CONCURRENT_REQUESTS) {
    showProgress(`Checking link ${at + 1} of ${links.length}…`);
    const batch = links.slice(at, at + MAX_CONCURRENT_REQUESTS);
    hasUncheckedLinks = !(await confirmFiles(batch));
    signal.throwIfAborted();
    for (const { index } of batch) {
      const { text = '', topic } = updated[index];
      const current = { text: withCurrentLinks(text, fileHost), topic: topic && withCurrentLinks(topic, fileHost) };
      updated[index] = { ...updated[index], ...current };
    }
  }
  return { messages: updated, hasUncheckedLinks };
}
