// Converts what a user types in a form into channel names. Pure functions.

import { fold } from '../irc.js';

/** A shorter password, which no account can have, is too likely to be part of an ordinary channel name. */
const MIN_EMBEDDED_PASSWORD_LENGTH = 8;

/**
 * Returns the channels in a text such as `Team planning, #ops #dev`. Commas separate names, as do spaces between
 * words that all start with `#`. Other spaces become hyphens, because a channel name cannot contain them.
 * @param {string} text
 */
export function readChannelNames(text) {
  return text
    .split(',')
    .flatMap((part) => (/(^|\s)[^#\s]/.test(part) ? part : part.split(/\s+/)))
    .map((part) => part.trim().replace(/^#\s*/, '').replace(/\s+/g, '-'))
    .filter((name) => name !== '')
    .map((name) => `#${name}`);
}

/**
 * Returns whether the channel names in `text` would reveal the password.
 * @param {string} text
 * @param {string} password
 */
export function containsPassword(text, password) {
  const normalize = (/** @type {string} */ input) => fold(readChannelNames(input).join().replaceAll('#', ''));
  const [names, secret] = [normalize(text), normalize(password)];
  if (secret === '') return false;
  return password.length >= MIN_EMBEDDED_PASSWORD_LENGTH ? names.includes(secret) : `,${names},`.includes(`,${secret},`);
}
