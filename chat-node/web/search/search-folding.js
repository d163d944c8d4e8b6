// Folds text for highlighting search results. Follows the server's rules in `chat-node/state/src/folding.rs`.

/** Each replacement, with the characters that it replaces. */
const EQUIVALENTS = [
  ['ss', 'ß'],
  ['ae', 'æ'],
  ['oe', 'œ'],
  ['th', 'þ'],
  ['b', 'ɓ'],
  ['d', 'đðɗɖ'],
  ['e', 'əǝɛ'],
  ['f', 'ƒ'],
  ['h', 'ħ'],
  ['i', 'ı'],
  ['k', 'ƙ'],
  ['l', 'ł'],
  ['n', 'ŋɲ'],
  ['o', 'øɔ'],
  ['t', 'ŧ'],
  ['y', 'ƴ'],
  ['σ', 'ς'],
  ['г', 'ґ'],
  ['ا', 'ٱ'],
  ['ي', 'ىیےې'],
  ['ك', 'کڪ'],
  ['ه', 'ةہھەۃ'],
  ["'", '‘’‚‛′ʹʻʼ׳'],
  ['-', '‐‒–—―−־'],
  ['.', '。٫۔'],
  [',', '、،٬'],
  ['?', '؟'],
  [';', '؛'],
  ['/', '⁄'],
];
const REPLACEMENTS = new Map(EQUIVALENTS.flatMap(([to, characters]) => [...characters].map((from) => [from, to])));
/** Combining marks, invisible characters and the Arabic tatweel. */
const IGNORED = /[\p{M}\p{Default_Ignorable_Code_Point}\u0640]/gu;

/**
 * Removes differences in case, accents, width, digits and punctuation.
 * @param {string} text
 */
export function foldForSearch(text) {
  return text
    .replaceAll('´', "'")
    .replaceAll('™', ' tm')
    .normalize('NFKD')
    .toLowerCase()
    .replace(IGNORED, '')
    .replace(/\p{Nd}/gu, toAsciiDigit)
    .replace(/\P{ASCII}/gu, (character) => REPLACEMENTS.get(character) ?? character)
    .replace(/\s+/g, ' ');
}

/**
 * Converts a digit of any script. Unicode encodes each script's digits as a run from 0 to 9.
 * @param {string} digit
 */
function toAsciiDigit(digit) {
  const codePoint = digit.codePointAt(0) ?? 0;
  let zero = codePoint;
  while (/\p{Nd}/u.test(String.fromCodePoint(zero - 1))) zero -= 1;
  return String((codePoint - zero) % 10);
}
