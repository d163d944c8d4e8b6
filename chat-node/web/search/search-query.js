// Parses search queries and highlights their matches in messages. Pure functions.

import { withoutTerminalEscapes } from '../formatting.js';
import { foldForSearch } from './search-folding.js';

/** The quotation marks that keyboards of phones and of other languages produce. */
export const QUOTATION_MARKS = /[“”„‟«»‹›「」『』｢｣《》〝〞〟＂]/g;
/** The sentence punctuation and wildcards that the server ignores around an unquoted word. */
const SURROUNDING_PUNCTUATION = /^[*'‘’‚(（¿¡]+|[*'‘’)）.,:;?!…。、，：；？！\u060c\u061f]+$/g;
/** Scripts in which a word may start or end at any character. */
const UNSPACED = ['Han', 'Hiragana', 'Katakana', 'Hangul', 'Thai', 'Lao', 'Tibetan', 'Myanmar', 'Khmer'];
const WORD_CHARACTER = `[^\\p{P}\\p{S}\\p{Z}${UNSPACED.map((script) => `\\p{scx=${script}}`).join('')}]`;
const ENDS_WITH_WORD = new RegExp(`${WORD_CHARACTER}$`, 'u');
const STARTS_WITH_WORD = new RegExp(`^${WORD_CHARACTER}`, 'u');
const SNIPPET_BEFORE = 80;
const SNIPPET_LENGTH = 320;

/**
 * Separates `from:nick` and `in:#channel` from the words and phrases. Phrases keep their quotation marks.
 * @param {string} query
 */
export function parseQuery(query) {
  const filters = { from: '', in: '' };
  const words = [];
  /** @type {string} */
  const normalized = withoutTerminalEscapes(query).replace(QUOTATION_MARKS, '"');
  for (const word of normalized.match(/from:@?"[^"]+"|"[^"]*"?|[^\s"]+/gi) ?? []) {
    // Input methods for Chinese and Japanese produce full-width forms of ASCII characters.
    const halfWidth = word.replace(/[！-～]/g, (character) => character.normalize('NFKC'));
    const [, name, value] = /^(from|in):@?(.+)$/i.exec(halfWidth) ?? [];
    if (name) filters[name.toLowerCase() === 'in' ? 'in' : 'from'] = value.replaceAll('"', '');
    else words.push(word);
  }
  const terms = words.filter((word) => /[^\s"]/.test(word));
  return { ...filters, text: words.join(' '), terms };
}

/**
 * Returns the text around the first match, split into matching and non-matching pieces.
 * @param {string} whole
 * @param {string[]} terms
 * @returns {{ text: string, isMatch: boolean }[]}
 */
export function snippet(whole, terms) {
  const characters = [...whole.replace(/\s+/g, ' ')];
  const matches = findMatches(characters, terms);
  const start = Math.max(0, Math.min(matches.indexOf(true) - SNIPPET_BEFORE, characters.length - SNIPPET_LENGTH));
  const end = Math.min(start + SNIPPET_LENGTH, characters.length);
  const pieces = start > 0 ? [{ text: '…', isMatch: false }] : [];
  for (let at = start; at < end; at += 1) {
    const last = pieces.at(-1);
    if (last?.isMatch === matches[at]) last.text += characters[at];
    else pieces.push({ text: characters[at], isMatch: matches[at] });
  }
  return end < characters.length ? [...pieces, { text: '…', isMatch: false }] : pieces;
}

/**
 * Returns, for each character, whether it is part of a match. Ignores case and accents, as the server does.
 * @param {string[]} characters
 * @param {string[]} terms
 */
function findMatches(characters, terms) {
  const folded = characters.map(foldForSearch);
  const owners = folded.flatMap((each, at) => Array(each.length).fill(at));
  const text = folded.join('');
  const matches = characters.map(() => false);
  for (const term of terms) {
    const isWord = !term.startsWith('"') && /[\p{L}\p{N}]/u.test(term);
    const bare = term.replaceAll(isWord ? SURROUNDING_PUNCTUATION : '"', '');
    const wanted = foldForSearch(bare).trim();
    if (wanted === '') continue;
    const isPrefix = term.endsWith(bare) || term.endsWith('*');
    const isVersion = /^\d+\.\d/.test(wanted);
    for (let at = text.indexOf(wanted); at >= 0; at = text.indexOf(wanted, at + 1)) {
      const end = at + wanted.length;
      // A version may follow a letter, as in "v1.2.3".
      const canStart = isVersion ? !/\d/.test(text.charAt(at - 1)) : !isWithinWord(text, at);
      const canEnd = isPrefix || !isWithinWord(text, end);
      if (canStart && canEnd) matches.fill(true, owners[at], owners[end] ?? characters.length);
    }
  }
  return matches;
}

/**
 * Returns whether an offset is between two characters of a word.
 * @param {string} text
 * @param {number} at
 */
function isWithinWord(text, at) {
  return ENDS_WITH_WORD.test(text.slice(Math.max(0, at - 2), at)) && STARTS_WITH_WORD.test(text.slice(at, at + 2));
}
