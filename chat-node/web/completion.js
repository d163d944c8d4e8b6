// Tab completion of nicks, channels and commands in the message field. No DOM.

import { fold } from './irc.js';
import { COMMANDS } from './commands.js';

/**
 * The completions of the word before the caret, best first, as `[{ text, caret }]` for the whole
 * field. `nicks` are in the order in which they are offered; `channels` are names. `broadcasts` are offered
 * after the nicks, and only after an at sign.
 */
export function completions(text, caret, { nicks, channels, broadcasts = [] }) {
  const start = text.slice(0, caret).search(/\S+$/);
  if (start < 0) return [];
  const part = text.slice(start, caret);
  const after = text.slice(caret);
  const words = candidates(part, start === 0, part.startsWith('@') ? [...nicks, ...broadcasts] : nicks, channels);
  return words.map((word) => {
    const opensForm = word.startsWith('/') && COMMANDS[word.slice(1)].opensForm;
    const before = text.slice(0, start) + word + (opensForm || after.startsWith(' ') ? '' : ' ');
    return { text: before + after, caret: before.length };
  });
}

function candidates(part, atStart, nicks, channels) {
  if (atStart && part.startsWith('/')) {
    return Object.keys(COMMANDS)
      .map((name) => `/${name}`)
      .filter((name) => name.startsWith(part.toLowerCase()));
  }
  if (part.startsWith('#')) return channels.filter((name) => fold(name).startsWith(fold(part)));
  const mention = part.startsWith('@') ? '@' : '';
  const wanted = fold(part.slice(mention.length));
  const matching = [...new Set(nicks.filter((nick) => fold(nick).startsWith(wanted)))];
  return matching.map((nick) => (atStart ? `${mention}${nick}:` : `${mention}${nick}`));
}
