// Who wrote a line: whether two lines have the same author, and whether a mask names one. Pure functions.

import { fold } from './irc.js';

/** @typedef {{ source?: string, account?: string, self?: boolean }} Author */

const ACCOUNT_MASK = '~a:';

/**
 * Whether `later` is by the author of `earlier`. A guest may have registered since, but what an account wrote is never
 * a guest's. Guests need the same nick as well: people behind one address choose their user names freely.
 * @param {Author} earlier
 * @param {Author} later
 */
export function isSameAuthor(earlier, later) {
  // What the page has not yet had back from the server has no source.
  if (!earlier.source || !later.source) return Boolean(earlier.self && later.self);
  if (earlier.account) return fold(earlier.account) === fold(later.account ?? '');
  return fold(earlier.source) === fold(later.source);
}

/**
 * The masks of a SILENCE list that name this author.
 * @param {string[]} masks
 * @param {Author} author
 */
export function masksOf(masks, { source = '', account = '' }) {
  return masks.filter((mask) =>
    mask.startsWith(ACCOUNT_MASK)
      ? account !== '' && matchesGlob(mask.slice(ACCOUNT_MASK.length), account)
      : source.includes('!') && matchesGlob(mask, source),
  );
}

/**
 * The account or nick of a mask that names one person, else the mask.
 * @param {string} mask
 */
export function nameOfMask(mask) {
  return mask.startsWith(ACCOUNT_MASK) ? mask.slice(ACCOUNT_MASK.length) : mask.replace(/!\*@\*$/, '');
}

/**
 * @param {string} glob With `*` and `?`.
 * @param {string} name
 */
function matchesGlob(glob, name) {
  const [pattern, text] = [fold(glob), fold(name)];
  // Not a regular expression: with many stars, that takes exponential time.
  let [inPattern, inText, star, retry] = [0, 0, -1, 0];
  while (inText < text.length) {
    if (pattern[inPattern] === '*') [star, retry, inPattern] = [inPattern, inText, inPattern + 1];
    else if (pattern[inPattern] === '?' || pattern[inPattern] === text[inText])
      [inPattern, inText] = [inPattern + 1, inText + 1];
    else if (star >= 0) [inPattern, inText, retry] = [star + 1, retry + 1, retry + 1];
    else return false;
  }
  return /^\**$/.test(pattern.slice(inPattern));
}
