// Recognizes links that lead to the room's files under an earlier URL of the room, and replaces that URL.
//
// Such a link looks like a link to another room, so it is replaced only after the room has confirmed that it has the
// file.

import { findLinks } from '../formatting.js';
import { isHostedAt, linkAt, parseFileLink } from './file-links.js';
import { fetchFileInfo } from './file-requests.js';

/** @import { FileLink } from './file-links.js' */

const MAX_CONFIRMED_IDS = 10_000;

/** @type {Set<string>} The IDs of the confirmed files, oldest first. */
const confirmedIds = new Set();

/** @param {FileLink} link */
export function isConfirmed({ id }) {
  return confirmedIds.has(id);
}

/**
 * Asks the room whether it has the files. Resolves to false if it did not answer for all of them.
 * @param {FileLink[]} links
 */
export async function confirmFiles(links) {
  const unconfirmed = links.filter((link) => !isConfirmed(link));
  const infos = await Promise.all(unconfirmed.map(fetchFileInfo));
  for (const [index, { id }] of unconfirmed.entries()) if (infos[index].status === 'stored') confirmedIds.add(id);
  for (const id of confirmedIds) {
    if (confirmedIds.size <= MAX_CONFIRMED_IDS) break;
    confirmedIds.delete(id);
  }
  return infos.every(({ status }) => status !== 'unavailable');
}

/**
 * Returns the links in a text that have the path of a file, but not the room's current URL.
 * @param {string} text
 * @param {string} fileHost The room's upload URL, or an empty string if files are turned off.
 */
export function findForeignLinks(text, fileHost) {
  if (fileHost === '' || !text.includes('/files/')) return [];
  /** @type {{ from: number, to: number, href: string }[]} */
  const links = findLinks(text);
  return links.flatMap(({ from, to, href }) => {
    const link = parseFileLink(href);
    return link && !isHostedAt(link, fileHost) ? [{ ...link, from, to }] : [];
  });
}

/**
 * Gives the links to confirmed files the room's current URL.
 * @param {string} text
 * @param {string} fileHost
 */
export function withCurrentLinks(text, fileHost) {
  let result = text;
  for (const link of findForeignLinks(text, fileHost).filter(isConfirmed).reverse()) {
    result = result.slice(0, link.from) + linkAt(link, fileHost) + result.slice(link.to);
  }
  return result;
}
