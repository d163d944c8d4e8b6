// Which reactions each message has, after all that were added and taken back. Pure functions.

import { fold } from './irc.js';

/** @import { Item, Reaction } from './types.js' */
/** @typedef {Map<string, Map<string, Item>>} Standing The reactions to one message, by their text and their person. */

const MAX_REACTIONS = 30;
const SELF = 'self';

/**
 * @param {Item[]} items
 * @param {Map<string | undefined, Item>} byId The messages.
 * @returns {Map<Item, Reaction[]>}
 */
export function collectReactions(items, byId) {
  /** @type {Map<Item, Standing>} */
  const standing = new Map();
  for (const reaction of items) {
    const message = reaction.kind === 'reaction' && !reaction.ignored && byId.get(reaction.about);
    if (!message) continue;
    const text = reaction.text ?? '';
    const byText = standing.get(message) ?? new Map();
    const byPerson = byText.get(text) ?? new Map();
    const names = namesOf(reaction);
    for (const name of names) byPerson.delete(name);
    if (!reaction.removes) byPerson.set(names[0], reaction);
    standing.set(message, byText.set(text, byPerson));
  }
  return new Map([...standing].map(([message, byText]) => [message, summarize(byText)]));
}

/**
 * The names under which this person may have reacted, the present one first. A guest who comes back tomorrow may have
 * another address or an account, and is still one person under one nick.
 * @param {Item} reaction
 */
function namesOf({ self, account, from }) {
  return [...(self ? [SELF] : []), ...(account ? [`account ${account}`] : []), `guest ${fold(from)}`];
}

/**
 * Of too many, everybody's first reaction is kept before anybody's second: one person cannot crowd out the others.
 * @param {Standing} byText
 * @returns {Reaction[]}
 */
function summarize(byText) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  const all = [...byText]
    .filter(([, byPerson]) => byPerson.size > 0)
    .map(([text, byPerson]) => {
      let turn = Infinity;
      for (const person of byPerson.keys()) {
        const count = counts.get(person) ?? 0;
        counts.set(person, count + 1);
        turn = Math.min(turn, person === SELF ? -1 : count);
      }
      return { text, byPerson, turn };
    });
  const kept = new Set([...all].sort((a, b) => a.turn - b.turn).slice(0, MAX_REACTIONS));
  return all
    .filter((each) => kept.has(each))
    .map(({ text, byPerson }) => ({
      text,
      nicks: [...byPerson.values()].map(({ from }) => from ?? ''),
      isOwn: byPerson.has(SELF),
    }));
}
