// Parses the formatting characters and links of a message's text. The result is data;
// `rows-view.js` creates the elements.

const STYLES = { '\x02': 'bold', '\x1d': 'italic', '\x1f': 'underline', '\x1e': 'strike', '\x11': 'mono' };
const RESET = '\x0f';
const COLOUR = /^\x03(?:\d{1,2}(?:,\d{1,2})?)?/;
const HEX_COLOUR = /^\x04(?:[0-9a-fA-F]{6}(?:,[0-9a-fA-F]{6})?)?/;
const REVERSE = '\x16';
// Other control characters are removed: they are invisible.
const CONTROL = /[\x00-\x08\x0b-\x1f\x7f]/;
const LINK = /\bhttps?:\/\/[^\s<>"'`\x00-\x1f]+/gi;

/**
 * Returns pieces `{ text, styles: [...], href? }`. Colours are removed: each is unreadable on the
 * light or the dark theme.
 */
export function readFormatting(text) {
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
  return spans.flatMap(splitLinks);
}

/** The text without formatting characters. */
export function plainText(text) {
  return readFormatting(text)
    .map((piece) => piece.text)
    .join('');
}

function splitLinks(span) {
  const pieces = [];
  let from = 0;
  for (const match of span.text.matchAll(LINK)) {
    const shown = withoutTrailingPunctuation(match[0]);
    const href = safeHref(shown);
    if (href === null) continue;
    if (match.index > from) pieces.push({ ...span, text: span.text.slice(from, match.index) });
    pieces.push({ ...span, text: shown, href });
    from = match.index + shown.length;
  }
  if (from < span.text.length) pieces.push({ ...span, text: span.text.slice(from) });
  return pieces;
}

/**
 * Removes punctuation and closing brackets at the end, which belong to the sentence around the
 * link. A bracket that was opened within the link stays.
 */
function withoutTrailingPunctuation(url) {
  let end = url.length;
  for (;;) {
    const last = url[end - 1];
    const body = url.slice(0, end);
    if (/[.,;:!?*_~]/.test(last)) end -= 1;
    else if (last === ')' && count(body, '(') < count(body, ')')) end -= 1;
    else if (last === ']' && count(body, '[') < count(body, ']')) end -= 1;
    else return body;
  }
}

function count(text, character) {
  return text.split(character).length - 1;
}

function safeHref(url) {
  try {
    const parsed = new URL(url);
    return parsed.protocol === 'http:' || parsed.protocol === 'https:' ? parsed.href : null;
  } catch {
    return null;
  }
}

/** Whether the text contains the nick as a whole word. */
export function mentions(text, nick) {
  if (nick === '') return false;
  const escaped = nick.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  return new RegExp(`(^|[^\\p{L}\\p{N}_])${escaped}($|[^\\p{L}\\p{N}_])`, 'iu').test(plainText(text));
}
