// Messages of several lines (IRCv3 draft/multiline): their limits, and their form on the wire. Pure functions.

import { byteLength, splitText, textCapacity } from './irc.js';

/** @import { Line, Message, MultilineLimits, Outgoing, State } from './types.js' */

export const MULTILINE = 'draft/multiline';
const CONCAT = 'draft/multiline-concat';
/** For a server without multiline messages. */
const MAX_SEPARATE_MESSAGES = 100;
const ACTION_OVERHEAD_BYTES = 9;
/** How the server counts a large message against the rate limit. It closes a connection whose input piles up. */
const BYTES_PER_COMMAND = 2_048;
const LINE_BYTES = 64;

/**
 * @param {string | undefined} value The value of the capability.
 * @returns {MultilineLimits | null}
 */
export function readLimits(value = '') {
  const limit = (/** @type {string} */ name) => Number(new RegExp(`(?:^|,)${name}=(\\d+)`).exec(value)?.[1] ?? 0);
  const bytes = limit('max-bytes');
  return bytes > 0 ? { bytes, lines: limit('max-lines') || bytes } : null;
}

/**
 * The texts of the messages that carry what the user wrote, or the `problem` that keeps it from being sent.
 * @param {Outgoing} outgoing
 * @param {State} state
 * @returns {{ pieces: string[], problem: string }}
 */
export function planMessages({ target, kind, text }, { nick, support, multiline }) {
  const capacity = textCapacity({ target, nick, support }) - (kind === 'action' ? ACTION_OVERHEAD_BYTES : 0);
  if (multiline && kind !== 'action') return { pieces: [text], problem: exceededLimit(text, capacity, multiline) };
  // A server refuses an empty message, so a space stands for a blank line.
  const pieces = text.split('\n').flatMap((line) => splitText(line || ' ', capacity));
  if (pieces.length > MAX_SEPARATE_MESSAGES) {
    return { pieces, problem: tooLong(`${pieces.length} messages`, MAX_SEPARATE_MESSAGES) };
  }
  const cutsLink = (text.match(/https?:\/\/\S+/g) ?? []).some((link) => byteLength(link) > capacity);
  return {
    pieces,
    problem: cutsLink ? `This link would be cut: a line has room for ${capacity} bytes. Shorten it.` : '',
  };
}

/**
 * Returns a PRIVMSG or NOTICE as it is if it fits a line, and else as a batch.
 * @param {Message} message
 * @param {string} reference The name of the batch.
 * @param {number} capacity The bytes of text in a line.
 * @returns {Message}
 */
export function asMultiline(message, reference, capacity) {
  const { tags, command, params } = message;
  const [target, text] = params;
  const parts = splitExactly(text, capacity);
  if (parts.length === 1) return message;
  const lines = parts.map((part) => ({
    tags: { batch: reference, ...(part.continues && { [CONCAT]: '' }) },
    command,
    params: [target, part.text],
  }));
  return {
    tags,
    command: 'BATCH',
    params: [`+${reference}`, MULTILINE, target],
    batch: [...lines, { command: 'BATCH', params: [`-${reference}`] }],
    cost: 1 + Math.ceil((byteLength(text) + parts.length * LINE_BYTES) / BYTES_PER_COMMAND),
  };
}

/**
 * The one message that a batch stands for; null if it has no lines.
 * @param {Line} opening
 * @param {Line[]} lines
 * @returns {Line | null}
 */
export function joinMultiline(opening, lines) {
  if (lines.length === 0) return null;
  const text = lines
    .map(({ tags, params }, at) => (at === 0 || CONCAT in tags ? '' : '\n') + (params[1] ?? ''))
    .join('');
  const [{ source, command, params }] = lines;
  return { tags: opening.tags, source, command, params: [params[0], text] };
}

/**
 * @param {string} text
 * @param {number} capacity
 * @param {MultilineLimits} limits
 */
function exceededLimit(text, capacity, limits) {
  const bytes = byteLength(text);
  if (bytes > limits.bytes) return tooLong(`${bytes.toLocaleString('en')} bytes`, limits.bytes);
  const lines = splitExactly(text, capacity).length;
  return lines > limits.lines ? tooLong(`${lines} lines`, limits.lines) : '';
}

/**
 * @param {string} size
 * @param {number} limit
 */
function tooLong(size, limit) {
  return `This text is too long: ${size}, the limit is ${limit.toLocaleString('en')}. Shorten it, or share it as a link.`;
}

/**
 * Splits text into lines without losing a character. A long line is cut after a space if it has one, because clients
 * without the capability show each piece alone.
 * @param {string} text
 * @param {number} capacity
 * @returns {{ text: string, continues: boolean }[]}
 */
function splitExactly(text, capacity) {
  return text.split('\n').flatMap((line) => {
    if (byteLength(line) <= capacity) return [{ text: line, continues: false }];
    const pieces = [];
    let [piece, bytes] = ['', 0];
    for (const character of line) {
      const size = character < '\x80' ? 1 : byteLength(character);
      while (bytes + size > capacity) {
        const cut = piece.lastIndexOf(' ') + 1 || piece.length;
        pieces.push(piece.slice(0, cut));
        piece = piece.slice(cut);
        bytes = byteLength(piece);
      }
      piece += character;
      bytes += size;
    }
    return [...pieces, piece].map((each, at) => ({ text: each, continues: at > 0 }));
  });
}
