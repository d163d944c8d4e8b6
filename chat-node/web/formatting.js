// Parses the formatting characters and links of a message's text. The result is data;
// `message-body.js` creates the elements.

const STYLES = { '\x02': 'bold', '\x1d': 'italic', '\x1f': 'underline', '\x1e': 'strike', '\x11': 'mono' };
const RESET = '\x0f';
const COLOUR = /^\x03(?:\d{1,2}(?:,\d{1,2})?)?/;
const HEX_COLOUR = /^\x04(?:[0-9a-fA-F]{6}(?:,[0-9a-fA-F]{6})?)?/;
const REVERSE = '\x16';
// Other control characters are removed: they are invisible.
const CONTROL = /[\x00-\x08\x0b-\x1f\x7f]/;
// Escape sequences of terminals (ECMA-48): control sequences, operating system commands, and all others.
const TERMINAL_ESCAPE = /(?:\x1b\[|\x9b)[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-~]/g;
// A URL may contain apostrophes unless it is enclosed in them. CJK punctuation ends it, as a space does.
const LINK = /(?<=')https?:\/\/[^\s<>"'`\x00-\x1f]+|(?<![a-z\d])https?:\/\/[^\s<>"`\x00-\x1f、。，！？；：（）「」]+/gi;

/**
 * Returns pieces `{ text, styles: [...], href? }`. Colours are removed: each is unreadable on the
 * light or the dark theme.
 */
export function readFormatting(text) {
  return readStyles(text).flatMap(splitLinks);
}

/** Removes the colour codes and other escape sequences of terminal output. */
export function withoutTerminalEscapes(text) {
  return text.replace(TERMINAL_ESCAPE, '');
}

/** Like `readFormatting`, but does not detect links. */
export function readStyles(source) {
  const text = withoutTerminalEscapes(source);
  const spans = [];
  let styles = new Set();
  let run = '';
  const close = () => {
    if (run !== '') spans.push({ text: run, styles: [...styles] });
    run = '';
  };
  for (let at = 0; at < text.length;) {
    const character = text[at];
    const style = STYLES[character];
    const colour = COLOUR.exec(text.slice(at, at + 6)) ?? HEX_COLOUR.exec(text.slice(at, at + 14));
    if (style) {
      close();
      styles = new Set(styles);
      if (!styles.delete(style)) styles.add(style);
      at += 1;
    } else if (character === RESET) {
      close();
      styles = new Set();
      at += 1;
    } else if (colour) {
      at += colour[0].length;
    } else {
      if (character !== REVERSE && !CONTROL.test(character)) run += character;
      at += 1;
    }
  }
  close();
  return spans;
}

/** The text without formatting characters. */
export function plainText(text) {
  return readStyles(text)
    .map((piece) => piece.text)
    .join('');
}

/** Returns the offsets and the target of each URL in the text, as `{ from, to, href }`. */
export function findLinks(text) {
  return [...text.matchAll(LINK)].flatMap((match) => {
    const url = withoutTrailingPunctuation(match[0], text[match.index - 1] === '(');
    const href = safeHref(url);
    return href === null ? [] : [{ from: match.index, to: match.index + url.length, href }];
  });
}

function splitLinks(span) {
  const pieces = [];
  let from = 0;
  for (const link of findLinks(span.text)) {
    if (link.from > from) pieces.push({ ...span, text: span.text.slice(from, link.from) });
    pieces.push({ ...span, text: span.text.slice(link.from, link.to), href: link.href });
    from = link.to;
  }
  if (from < span.text.length) pieces.push({ ...span, text: span.text.slice(from) });
  return pieces;
}

/**
 * Removes punctuation and closing brackets at the end, which belong to the sentence around the
 * link. A bracket that was opened within the link stays, and so does all of a URL that stands alone in parentheses.
 */
function withoutTrailingPunctuation(url, followsParenthesis) {
  const unmatched = { ')': count(url, ')') - count(url, '('), ']': count(url, ']') - count(url, '[') };
  for (let end = url.length; ; end -= 1) {
    const last = url[end - 1];
    if (followsParenthesis && last === ')' && unmatched[last] === 1) return url.slice(0, end - 1);
    if (unmatched[last] > 0) unmatched[last] -= 1;
    else if (!/[.,;:!?*_~']/.test(last)) return url.slice(0, end);
  }
}

function count(text, character) {
  return text.split(character).length - 1;
}

/** Returns the normalized URL, or null unless it is a valid HTTP or HTTPS URL. */
export function safeHref(url) {
  try {
    const parsed = new URL(url);
    return parsed.protocol === 'http:' || parsed.protocol === 'https:' ? parsed.href : null;
  } catch {
    return null;
  }
}
