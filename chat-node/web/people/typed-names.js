// Finds the names of people in typed text: in lists, mentions, commands and search queries. Pure functions.

import { MAX_DISPLAY_NAME_CHARACTERS, displayNameWords } from '../accounts/display-names.js';
import { QUOTATION_MARKS } from '../search/search-query.js';
import { isService } from '../services.js';
import { hasWords, isNamed } from './matching.js';

/** @import { Person } from './matching.js' */
/**
 * One way to read a name. `end` is the offset after it in the typed text.
 * @typedef {{ name: string, end: number }} Reading
 */
/**
 * The start of a name in a text. Where a name ends is unknown, so `readings` has each possibility, shortest first.
 * @typedef {{ kind: 'mention' | 'target' | 'author', start: number, readings: Reading[] }} Reference
 */

/** Maximum number of mentions that are checked in one message. Each check scans all people whom the page knows. */
const MAX_MENTIONS = 100;
/** The commas and semicolons of several scripts. */
const LIST_SEPARATORS = ',;，、；،؛';
const LIST_ENTRY = new RegExp(String.raw`\s*@?"([^"]*)"?|[^${LIST_SEPARATORS}\n]+`, 'g');
const CODE_OR_URL = /```[^]*?(?:```|$)|`[^`\n]*`|:\/\/[!-~]*/g;
const MENTION_SIGN = /(?<![\p{Script=Latin}\d])[@＠](?!(?:here|channel)(?![\w-]))/giu;
const COMMAND_WITH_PERSON = /^\s*\/(?:msg|notice|query|q|whois|w|ignore|unignore|mute|unmute|kick(?: +#\S+)?) +/i;
const AUTHOR_FILTER = /"[^"]*"?|(?<!\S)((?:from|ｆｒｏｍ)[:：])/gi;
/** Scripts in which the text continues after a name without a space. */
const UNSPACED = String.raw`\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Hangul}\p{sc=Thai}\p{sc=Lao}\p{sc=Myanmar}\p{sc=Khmer}ー`;
const NAME_PART = new RegExp(String.raw`[${UNSPACED}]\p{M}*|(?:(?![${UNSPACED}])[\p{L}\p{M}\p{N}_\[\]\\^\x60{|}\-])+`, 'gu');

/**
 * Splits a list such as `Anna Schmidt, "Berg, Anna", @ben @cy`. A space separates names only if each has an at sign.
 * @param {string} text
 * @returns {{ name: string, hasAtSign: boolean, start: number }[]}
 */
export function splitNames(text) {
  const entries = [...text.replace(QUOTATION_MARKS, '"').replaceAll('＠', '@').matchAll(LIST_ENTRY)];
  const names = entries.flatMap(({ 0: entry, 1: quoted, index: start }) => {
    const words = [...entry.matchAll(/\S+/g)];
    if (quoted !== undefined || words.some(([word]) => !word.startsWith('@'))) {
      return { name: tidyName(quoted ?? entry), hasAtSign: false, start };
    }
    return words.map(({ 0: word, index }) => ({ name: tidyName(word), hasAtSign: true, start: start + index }));
  });
  return names.filter(({ name }) => name !== '');
}

/**
 * Returns whether the last name of a list is finished.
 * @param {string} text
 */
export function endsWithSeparator(text) {
  return [...LIST_SEPARATORS].some((separator) => text.trimEnd().endsWith(separator));
}

/**
 * Removes a leading at sign, repeated spaces, control characters and full-width forms.
 * @param {string} text
 */
export function tidyName(text) {
  const halfWidth = text.replace(/[！-～]/g, (character) => character.normalize('NFKC'));
  return halfWidth.normalize('NFC').replace(/[\s\p{Cc}]+/gu, ' ').trim().replace(/^@/, '');
}

/**
 * Returns the mentions with an at sign, outside code and URLs.
 * @param {string} text
 */
export function mentionReferences(text) {
  const prose = text.replace(CODE_OR_URL, (match) => '\n'.repeat(match.length));
  const signs = [...prose.matchAll(MENTION_SIGN)].slice(0, MAX_MENTIONS);
  return signs.flatMap(({ index }) => referenceAt('mention', prose, index + 1));
}

/**
 * Returns the person whom a command such as /msg or /kick addresses, as a list with at most one element.
 * @param {string} text
 */
export function commandReferences(text) {
  const command = COMMAND_WITH_PERSON.exec(text);
  return command ? referenceAt('target', text, command[0].length) : [];
}

/**
 * Returns the last `from:` filter of a search query, as a list with at most one element.
 * @param {string} query
 */
export function authorReferences(query) {
  const filters = [...query.replace(QUOTATION_MARKS, '"').matchAll(AUTHOR_FILTER)].filter((match) => match[1]);
  return filters.slice(-1).flatMap(({ 0: filter, index }) => referenceAt('author', query, index + filter.length));
}

/**
 * Returns the reference that starts at an offset, as a list with at most one element. The list is empty if the text
 * there is not a name, such as a channel or a mask.
 * @param {Reference['kind']} kind
 * @param {string} text
 * @param {number} start
 * @returns {Reference[]}
 */
export function referenceAt(kind, text, start) {
  // A character takes two code units if it is decomposed or outside the Basic Multilingual Plane.
  const [rest] = text.slice(start, start + 2 * MAX_DISPLAY_NAME_CHARACTERS).replace(QUOTATION_MARKS, '"').split('\n');
  const quoted = /^@?"([^"]+)"/.exec(rest);
  if (quoted) return [{ kind, start, readings: [{ name: tidyName(quoted[1]), end: start + quoted[0].length }] }];
  const isMention = kind === 'mention';
  const isOtherTarget = /^[@%+]?[#&~\s]|^\S+[!@/]|^\S*[*?]/.test(rest) || isService(rest.split(' ')[0]);
  const parts = [...rest.matchAll(isMention ? NAME_PART : /\S+/g)];
  if (parts[0]?.index !== 0 || (!isMention && isOtherTarget)) return [];
  const lengths = parts.map(({ 0: part, index }) => index + part.length);
  return [{ kind, start, readings: lengths.map((length) => ({ name: tidyName(rest.slice(0, length)), end: start + length })) }];
}

/**
 * Returns the longest reading that is the name of `person`, or consists of whole words of the display name.
 * @param {Reference} reference
 * @param {Person} person
 */
export function readingFor({ readings }, person) {
  const words = readings.map(({ name }) => displayNameWords(name));
  const addsWord = (/** @type {number} */ index) => words[index] !== words[index - 1];
  return readings.findLast(({ name }, index) => isNamed(person, name) || (addsWord(index) && hasWords(person, words[index])));
}
