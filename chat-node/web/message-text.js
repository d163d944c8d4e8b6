// Finds code and names of channels in the text of a message. Joined, the pieces are the text again. Pure functions.

/** One word after the opening backticks names a language; more is code already. */
const BLOCK = /(?<=^|\n)( {0,3}```(?:[\w+#.-]{0,20} *\n|(?=[^`\n]+\n)))([^]*?)(\n? {0,3}``` *(?:\n|$))/g;
const INLINE = /(?<!`)(`{1,3})([^`\n]+)(\1)(?!`)/g;
/** With a letter in it: “#12” is the number of something. */
const CHANNEL = /(?<=^|[\s(])#[\p{N}_-]*\p{L}(?:[\p{L}\p{M}\p{N}_.-]*[\p{L}\p{M}\p{N}])?/gu;
const FOLD_ABOVE_LINES = 14;
const FOLD_ABOVE_CHARACTERS = 2_000;

/** @typedef {{ kind: 'text' | 'code' | 'block' | 'mark' | 'channel', text: string }} Piece A `mark` has the backticks. */

/**
 * @param {string} text
 * @returns {Piece[]}
 */
export function splitCode(text) {
  /** @param {'code' | 'block'} kind */
  const marked =
    (kind) =>
    (/** @type {string[]} */ [, open, code, close]) =>
      /** @type {Piece[]} */ ([
        { kind: 'mark', text: open },
        { kind, text: code },
        { kind: 'mark', text: close },
      ]);
  return split(text, BLOCK, marked('block')).flatMap((piece) =>
    piece.kind === 'text' ? split(piece.text, INLINE, marked('code')) : [piece],
  );
}

/**
 * @param {string} text
 * @returns {Piece[]}
 */
export function splitChannels(text) {
  return split(text, CHANNEL, ([name]) => [{ kind: 'channel', text: name }]);
}

/**
 * Whether only the beginning is shown at first.
 * @param {string} text
 */
export function isLong(text) {
  return text.length > FOLD_ABOVE_CHARACTERS || text.split('\n').length > FOLD_ABOVE_LINES;
}

/**
 * @param {string} text
 * @param {RegExp} pattern
 * @param {(match: string[]) => Piece[]} piecesOf
 */
function split(text, pattern, piecesOf) {
  /** @type {Piece[]} */
  const pieces = [];
  let from = 0;
  for (const match of text.matchAll(pattern)) {
    pieces.push({ kind: 'text', text: text.slice(from, match.index) }, ...piecesOf(match));
    from = match.index + match[0].length;
  }
  pieces.push({ kind: 'text', text: text.slice(from) });
  return pieces.filter((piece) => piece.text !== '');
}
