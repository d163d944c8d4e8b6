// Matches display names against typed text, and writes them as plain text. Pure functions.

import { fold } from '../irc.js';
import { foldForSearch } from '../search/search-folding.js';

/** The server's limit, in Unicode characters. */
export const MAX_DISPLAY_NAME_CHARACTERS = 64;
/** A longer name could push the nick out of a notification's title. */
const MAX_LEADING_NAME_LENGTH = 24;
/** Matches the empty string before each word. Each Chinese character counts as a word, as it does for the server. */
const WORD_START = /(?<=^|[\s!-/:-@[-`{-~・]|\p{Script=Han})|(?=\p{Script=Han})/gu;
/** Punctuation and symbols with which a name could imitate a label that has a nick. */
const LABEL_SYNTAX = /[\p{Ps}\p{Pe}\p{S}@#:]/u;
const RIGHT_TO_LEFT = /[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]/u;

/**
 * Returns whether the nick, or a word of the display name, starts with `prefix`. Ignores case and accents.
 * @param {string} prefix
 * @param {string} nick
 * @param {string} [displayName]
 */
export function matchesName(prefix, nick, displayName = '') {
  if (fold(nick).startsWith(fold(prefix))) return true;
  const isAscii = /^\p{ASCII}*$/u.test(prefix);
  if (isAscii && displayName === '') return false;
  const wanted = foldForSearch(prefix);
  if (wanted === '') return false;
  const name = foldForSearch(displayName);
  return fold(nick).startsWith(wanted) || [...name.matchAll(WORD_START)].some(({ index }) => name.startsWith(wanted, index));
}

/**
 * Returns the words of a name, separated by single spaces, and without case, accents and punctuation.
 * @param {string} name
 */
export function displayNameWords(name) {
  return (foldForSearch(name).match(/\p{Script=Han}|(?:(?!\p{Script=Han})[\p{L}\p{N}])+/gu) ?? []).join(' ');
}

/**
 * Returns whether the nick must be shown beside a display name. Anybody can choose any name, so this is the case unless
 * the name is the nick.
 * @param {string} nick
 * @param {string} displayName
 */
export function needsNick(nick, displayName) {
  return displayName !== '' && fold(displayName) !== fold(nick);
}

/**
 * Returns a user's names as plain text, such as `Zoë Müller (zoe)`. The nick comes first if the display name could hide
 * it or pass for it.
 * @param {string} nick
 * @param {string} [displayName]
 */
export function nameLabel(nick, displayName = '') {
  if (!needsNick(nick, displayName)) return displayName || nick;
  // FIRST STRONG ISOLATE and POP DIRECTIONAL ISOLATE keep the name from reordering the text around it.
  const name = RIGHT_TO_LEFT.test(displayName) ? `\u2068${displayName}\u2069` : displayName;
  const canLead = displayName.length <= MAX_LEADING_NAME_LENGTH && !LABEL_SYNTAX.test(displayName);
  return canLead ? `${name} (${nick})` : `${nick} (${name})`;
}
