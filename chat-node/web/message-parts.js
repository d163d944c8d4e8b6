// Creates the parts of a message's row: its text with code and links, its quote and its reactions.

import { h, icon, tint } from './dom.js';
import { plainText, readFormatting } from './formatting.js';
import { isLong, splitChannels, splitCode } from './message-text.js';

/** @import { Reaction, Shown } from './types.js' */
/**
 * @typedef {object} Actions
 * @property {(channel: string) => void} join
 * @property {(msgid: string) => void} jumpTo
 * @property {(key: string, text: string) => void} toggleReaction
 */

/** @type {Record<string, string>} */
const STYLE_ELEMENTS = { bold: 'strong', italic: 'em', underline: 'u', strike: 's', mono: 'code' };
const MAX_QUOTE_CHARACTERS = 200;
const MISSING_QUOTES = {
  deleted: 'Deleted message',
  ignored: 'Message of somebody you ignore',
  unknown: 'Earlier message',
};

/**
 * Returns the nodes for a user's text: elements for styles and links, text nodes for the rest.
 * @param {string} text
 * @param {Actions['join']} [join] If given, channel names become links that call this function.
 * @returns {Node[]}
 */
export function textNodes(text, join) {
  /** @type {{ text: string, styles: string[], href?: string }[]} */
  const spans = readFormatting(text);
  return spans.flatMap(({ text: shown, styles, href }) => {
    const inner = href
      ? [h('a', { href, target: '_blank', rel: 'noopener noreferrer nofollow' }, shown)]
      : withChannelLinks(shown, join);
    return inner.map((node) => styles.reduce((child, style) => h(STYLE_ELEMENTS[style], {}, child), node));
  });
}

/**
 * Returns the nodes for a message body. Backticks are kept as hidden text, so that copying yields the
 * original.
 * @param {string} text
 * @param {Actions} actions
 * @returns {Node[]}
 */
export function bodyNodes(text, actions) {
  return splitCode(text).flatMap((piece) => {
    if (piece.kind === 'text') return textNodes(piece.text, actions.join);
    if (piece.kind === 'mark') return h('span', { class: 'backticks', hidden: true }, piece.text);
    return h('code', { class: piece.kind === 'block' ? 'block' : null, dir: 'ltr' }, ...textNodes(piece.text));
  });
}

/**
 * Returns the button that expands a long message, or null for a short message. The expanded state is stored
 * on the row, so it survives re-rendering.
 * @param {Shown} item
 */
export function foldButton({ text = '' }) {
  if (!isLong(text)) return null;
  /** @param {Event} event */
  const onclick = ({ currentTarget }) => {
    const row = /** @type {Element} */ (currentTarget).closest('.row');
    row?.toggleAttribute('data-unfolded');
    row?.scrollIntoView({ block: 'nearest' });
  };
  const lines = text.split('\n').length;
  return h(
    'button',
    { type: 'button', class: 'fold', onclick },
    h('span', { class: 'when-folded' }, lines > 1 ? `Show all ${lines} lines` : 'Show all'),
    h('span', { class: 'when-unfolded' }, 'Show less'),
  );
}

/**
 * @param {Shown} item
 * @param {Actions} actions
 */
export function quoteButton({ quote, about = '' }, actions) {
  if (!quote) return null;
  const content =
    quote.status === 'shown'
      ? [h('bdi', { class: `quote-nick ${tint(quote.from)}` }, quote.from), ' ', excerptOf(quote.text)]
      : [h('span', { class: 'quote-text missing' }, MISSING_QUOTES[quote.status])];
  const lead = [icon('reply'), h('span', { class: 'sr-only' }, 'In reply to: ')];
  if (quote.status === 'deleted' || quote.status === 'ignored')
    return h('div', { class: 'quote' }, ...lead, ...content);
  return h('button', { type: 'button', class: 'quote', onclick: () => actions.jumpTo(about) }, ...lead, ...content);
}

/**
 * Returns an element that shows the start of a text on a single line.
 * @param {string} text
 */
export function excerptOf(text) {
  return h('span', { class: 'quote-text', dir: 'auto' }, singleLinePreview(text));
}

/** @param {string} text */
export function singleLinePreview(text) {
  const words = splitCode(text).map((piece) =>
    piece.kind === 'mark' ? piece.text.replace(/`+[^\s`]*/g, '') : piece.text,
  );
  const characters = [...plainText(words.join('')).replace(/\s+/g, ' ').trim()];
  return characters.slice(0, MAX_QUOTE_CHARACTERS).join('') + (characters.length > MAX_QUOTE_CHARACTERS ? '…' : '');
}

/**
 * @param {Shown} item
 * @param {Actions} actions
 */
export function reactionButtons({ key, reactions = [] }, actions) {
  if (reactions.length === 0) return null;
  const buttons = reactions.map((reaction) =>
    h(
      'button',
      {
        type: 'button',
        class: 'reaction',
        'data-reaction': reaction.text,
        'aria-pressed': String(reaction.isOwn),
        'aria-label': reactionLabel(reaction),
        title: reactionLabel(reaction),
        onclick: () => actions.toggleReaction(key, reaction.text),
      },
      h('bdi', { class: `reaction-sign${/[ -~]/.test(reaction.text) ? ' worded' : ''}` }, reaction.text),
      h('span', {}, String(reaction.nicks.length)),
    ),
  );
  return h('div', { class: 'reactions', role: 'group', 'aria-label': 'Reactions' }, ...buttons);
}

/** @param {Reaction} reaction */
export function reactionLabel({ text, nicks }) {
  return `${text} ${nicks.join(', ')}`;
}

/**
 * @param {string} text
 * @param {Actions['join']} [join]
 * @returns {Node[]}
 */
function withChannelLinks(text, join) {
  if (!join) return [document.createTextNode(text)];
  return splitChannels(text).map(({ kind, text: name }) => {
    if (kind === 'text') return document.createTextNode(name);
    /** @param {Event} event */
    const onclick = (event) => {
      event.preventDefault();
      join(name);
    };
    return h('a', { href: name, class: 'channel-link', onclick }, name);
  });
}
