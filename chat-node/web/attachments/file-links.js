// Reads and writes the links through which messages share uploaded files. Pure functions.
//
// A link has the form `PUBLIC_URL/files/ID/NAME`. For an image, the web client appends `#WIDTHxHEIGHT`. The author of a
// message controls every part of the link, and only the ID selects the file.

import { findLinks, safeHref } from '../formatting.js';
import { FILE_HOST } from '../irc.js';
import { groupByLink, parseMessage } from '../markup/markup.js';
import { decodeFileName, isolate, percentEncode } from './file-labels.js';

/**
 * @typedef {{ width: number, height: number }} Dimensions
 *
 * @typedef {object} FileLink
 * @property {string} href The URL in the message, which may have any host.
 * @property {string} id
 * @property {string} path The file's URL on the page's own origin, relative to the page.
 * @property {string} name
 * @property {boolean} isImage Whether the link claims to lead to an image.
 * @property {Dimensions | null} dimensions
 */

export const MAX_FILES_PER_MESSAGE = 10;
const FILE_PATH = /\/(files\/([0-9a-f]{32})\/([^/]+))$/;
/** A proxy that decodes these separators could resolve the path to something other than a file. */
const ENCODED_SEPARATOR = /%2f|%5c/gi;
const IMAGE_EXTENSION = /\.(png|jpe?g|gif|webp|avif)$/i;
const DIMENSIONS_FRAGMENT = /^#([1-9]\d{0,4})x([1-9]\d{0,4})$/;
const MAX_SINGLE_PREVIEW_PX = { width: 440, height: 280 };
const MAX_GALLERY_PREVIEW_PX = { width: 280, height: 180 };
/** The smallest box in which the note about a missing image fits. */
const MIN_PREVIEW_PX = { width: 160, height: 56 };

/**
 * @param {string} url
 * @returns {FileLink | null} Null if the URL does not have the path of a file.
 */
export function parseFileLink(url) {
  const href = safeHref(url);
  if (href === null) return null;
  const { pathname, hash } = new URL(href);
  const [, path, id, encodedName] = FILE_PATH.exec(pathname.replace(ENCODED_SEPARATOR, '_')) ?? [];
  if (!path) return null;
  const name = decodeFileName(encodedName);
  const [, width, height] = DIMENSIONS_FRAGMENT.exec(hash) ?? [];
  const dimensions = width ? { width: Number(width), height: Number(height) } : null;
  return { href, id, path, name, dimensions, isImage: dimensions !== null || IMAGE_EXTENSION.test(name) };
}

/**
 * Returns the room's upload URL, with which its links start, or an empty string if files are turned off.
 * @param {{ support: Record<string, string> }} state
 * @returns {string}
 */
export function fileHostOf({ support }) {
  return safeHref(support[FILE_HOST]) ?? '';
}

/**
 * @param {FileLink} link
 * @param {string} uploadUrl
 */
export function isHostedAt({ href, id }, uploadUrl) {
  return href.startsWith(`${uploadUrl}/${id}/`);
}

/**
 * Returns the link to the same file under another upload URL. Characters that are syntax in Markdown are encoded.
 * @param {FileLink} link
 * @param {string} uploadUrl
 */
export function linkAt({ path, dimensions }, uploadUrl) {
  return formatFileLink(uploadUrl + path.slice('files'.length).replace(/[&()[\]]/g, percentEncode), dimensions);
}

/**
 * Returns the URL with which a message shares an uploaded file.
 * @param {string} location The `Location` header of the upload's response.
 * @param {Dimensions | null} dimensions
 */
export function formatFileLink(location, dimensions) {
  if (dimensions) return `${location}#${dimensions.width}x${dimensions.height}`;
  // Link detection would take trailing punctuation for part of the sentence.
  return location.replace(/[._~]$/, percentEncode);
}

/**
 * Returns the first `MAX_FILES_PER_MESSAGE` distinct files that a message links to outside of code.
 * @param {{ text?: string, from?: string }} message
 */
export function findFileLinks({ text = '', from }) {
  if (!text.includes('/files/')) return [];
  const prose = parseMessage(text, from).filter(({ isCode }) => !isCode);
  /** @type {Map<string, FileLink>} */
  const files = new Map();
  for (const { link, spans } of prose.flatMap((block) => groupByLink(block.spans))) {
    const file = link && !spans[0].styles.includes('mono') ? parseFileLink(link.href) : null;
    if (file && !files.has(file.id)) files.set(file.id, file);
  }
  return [...files.values()].slice(0, MAX_FILES_PER_MESSAGE);
}

/**
 * Returns a message's comment: the text before the links to `files` with which the message ends.
 * @param {string} text
 * @param {FileLink[]} files
 */
export function commentOf(text, files) {
  if (files.length === 0) return text;
  let comment = text;
  for (const { from, to, href } of findLinks(text).reverse()) {
    const isLast = comment.slice(to).trim() === '';
    if (!isLast || !files.some((file) => file.href === href)) break;
    comment = comment.slice(0, from).trimEnd();
  }
  return comment;
}

/**
 * Replaces links to files with their names, for quotes, notifications and search results.
 * @param {string} text
 */
export function withFileNames(text) {
  let result = text;
  for (const { from, to, href } of findLinks(text).reverse()) {
    const file = parseFileLink(href);
    if (file) result = `${result.slice(0, from)}📎\u00a0${isolate(file.name)}${result.slice(to)}`;
  }
  return result;
}

/**
 * Returns the size of an image's preview in CSS pixels. The size depends only on the message, so it is known before
 * the image loads.
 * @param {Dimensions | null} dimensions
 * @param {number} imageCount The number of images in the message.
 * @returns {Dimensions}
 */
export function previewSize(dimensions, imageCount) {
  if (!dimensions) return MAX_GALLERY_PREVIEW_PX;
  const limit = imageCount > 1 ? MAX_GALLERY_PREVIEW_PX : MAX_SINGLE_PREVIEW_PX;
  const scale = Math.min(1, limit.width / dimensions.width, limit.height / dimensions.height);
  return {
    width: Math.max(MIN_PREVIEW_PX.width, Math.round(dimensions.width * scale)),
    height: Math.max(MIN_PREVIEW_PX.height, Math.round(dimensions.height * scale)),
  };
}
