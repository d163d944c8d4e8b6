// Parses search queries and highlights their matches in messages. Pure functions.

/**
 * Detects terms that start with a non-letter or in a script written without spaces. Unless they start with a
 * digit, these terms can match in the middle of a word.
 */
const MATCHES_MID_WORD = /^[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}\P{L}]/u;
const WORD_END = /[\p{L}\p{N}]$/u;
const UNSPACED_END = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}]$/u;
const SNIPPET_BEFORE = 80;
const SNIPPET_LENGTH = 320;

/**
 * Separates `from:nick` and `in:#channel` from the words and phrases.
 * @param {string} query
 */
export function parseQuery(query) {
  const filters = { from: '', in: '' };
  const words = [];
  // Phone keyboards replace straight quotes with typographic ones.
  for (const word of query.replace(/[“”„]/g, '"').match(/"[^"]*"?|\S+/g) ?? []) {
    const [, name, value] = /^(from|in):@?(.+)$/i.exec(word) ?? [];
    if (name) filters[name.toLowerCase() === 'in' ? 'in' : 'from'] = value;
    else words.push(word);
  }
  const terms = words.map((word) => word.replaceAll('"', '').trim()).filter(Boolean);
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
  const folded = characters.map(normalizeForSearch);
  const owners = folded.flatMap((each, at) => Array(each.length).fill(at));
  const text = folded.join('');
  const matches = characters.map(() => false);
  for (const term of terms.map(normalizeForSearch).filter(Boolean)) {
    for (let at = text.indexOf(term); at >= 0; at = text.indexOf(term, at + 1)) {
      const before = text.slice(Math.max(0, at - 2), at);
      const needsBoundary = !MATCHES_MID_WORD.test(term) || /^\p{N}/u.test(term);
      if (needsBoundary && WORD_END.test(before) && !UNSPACED_END.test(before)) continue;
      matches.fill(true, owners[at], owners[at + term.length] ?? characters.length);
    }
  }
  return matches;
}

/** @param {string} text */
function normalizeForSearch(text) {
  return text.normalize('NFKD').replace(/\p{M}/gu, '').toLowerCase().replaceAll('ς', 'σ').replace(/\s+/g, ' ');
}
