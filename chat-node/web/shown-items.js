// What the user sees of a conversation's items. These are kept as the server ordered them, and history arrives from the
// newest page to the oldest: so corrections, quotes and reactions are worked out from all of them. Pure functions.

import { isSameAuthor } from './authors.js';
import { fold } from './irc.js';

/** @import { Item, Quote, Reaction, Shown } from './types.js' */

const MESSAGE_KINDS = new Set(['message', 'notice', 'action']);
const UNSHOWN_KINDS = new Set(['reaction', 'redaction', 'deleted', 'unshown']);
const MAX_REACTIONS = 30;

/** @type {WeakMap<Item[], Shown[]>} */
const known = new WeakMap();

/** @param {{ kind: string }} item */
export function isMessage({ kind }) {
  return MESSAGE_KINDS.has(kind);
}

/**
 * @param {Item[]} items
 * @returns {Shown[]}
 */
export function shownItems(items) {
  const shown = known.get(items) ?? workOut(items);
  known.set(items, shown);
  return shown;
}

/**
 * The message that has this msgid, or had it before it was corrected.
 * @param {Shown[]} shown
 * @param {string} msgid
 */
export function findMessage(shown, msgid) {
  return shown.find((item) => item.msgid === msgid || item.versions?.includes(msgid));
}

/**
 * Drops the text of every item that one of the redactions among `events` names. Author and place stay, for a correction.
 * @param {Item[]} items
 * @param {Item[]} events
 * @returns {Item[]}
 */
export function withoutRedacted(items, events = items) {
  const redacted = redactedIds(events);
  const isDue = (/** @type {Item} */ item) => redacted.has(item.msgid) && !['deleted', 'redaction'].includes(item.kind);
  if (!items.some(isDue)) return items;
  return items.map((item) => {
    const { key, kind, time, msgid, from, source, account, self } = item;
    return isDue(item) ? { key, kind: 'deleted', was: kind, time, msgid, from, source, account, self } : item;
  });
}

/** @param {Item[]} items */
export function redactedIds(items) {
  return new Set(items.filter((item) => item.kind === 'redaction' && item.about).map((item) => item.about));
}

/**
 * @param {Item[]} items
 * @returns {Shown[]}
 */
function workOut(items) {
  const indexes = new Map(items.flatMap(({ msgid }, at) => (msgid ? [[msgid, at]] : [])));
  const placed = placeCorrections(items, indexes);
  /** @type {Map<string | undefined, Item>} */
  const byId = new Map();
  for (const item of placed.filter(isMessage)) {
    for (const msgid of [item.msgid, ...(item.versions ?? [])]) if (msgid) byId.set(msgid, item);
  }
  const redacted = redactedIds(items);
  const reactions = collectReactions(items, byId);
  return placed
    .filter((item) => !item.ignored && !UNSHOWN_KINDS.has(item.kind))
    .map((item) => {
      if (!item.about && !reactions.has(item)) return item;
      const quote = item.about ? quoteOf(byId.get(item.about), redacted.has(item.about)) : undefined;
      return { ...item, quote, reactions: reactions.get(item) };
    });
}

/**
 * Puts each correction where its first version was, and leaves out the versions that it replaces.
 * @param {Item[]} items
 * @param {Map<string, number>} indexes By msgid.
 * @returns {Shown[]}
 */
function placeCorrections(items, indexes) {
  const successors = findSuccessors(items, indexes);
  if (successors.size === 0) return items;
  const slots = items.flatMap((item, at) => {
    if (successors.has(item.msgid ?? '')) return [];
    const versions = item.replaces?.filter((msgid) => successors.get(msgid) === item) ?? [];
    if (versions.length === 0) return [{ at, item }];
    const first = indexes.get(versions[0]);
    const place = first === undefined ? placeOfDeleted(items, versions[0], at) : { at: first, time: items[first].time };
    const key = first === undefined ? item.key : items[first].key;
    return [{ at: place.at, item: { ...item, key, time: place.time, versions } }];
  });
  return slots.sort((a, b) => a.at - b.at || a.item.time - b.item.time).map(({ item }) => item);
}

/**
 * The last correction of each message, by msgid. The server does not check what a correction claims: it counts only for
 * a message of the same author, or for an unknown one that this author has deleted.
 * @param {Item[]} items
 * @param {Map<string, number>} indexes
 */
function findSuccessors(items, indexes) {
  const redactions = new Map(items.filter(({ kind }) => kind === 'redaction').map((item) => [item.about, item]));
  /** @type {Map<string, Item>} */
  const successors = new Map();
  items.forEach((item, at) => {
    for (const msgid of item.replaces ?? []) {
      const index = indexes.get(msgid);
      if (index !== undefined && (index >= at || !MESSAGE_KINDS.has(items[index].was ?? items[index].kind))) continue;
      const proof = index === undefined ? redactions.get(msgid) : items[index];
      if (proof && isSameAuthor(proof, item)) successors.set(msgid, item);
    }
  });
  return successors;
}

/**
 * Where a message was that history no longer has. Its msgid places it between two lines of its stream; the time that the
 * correction claims counts only between those.
 * @param {Item[]} items
 * @param {string} msgid
 * @param {number} correction The index of its correction.
 */
function placeOfDeleted(items, msgid, correction) {
  const wanted = positionOf(msgid);
  /** @param {Item} item */
  const distance = (item) => {
    const { shard, number } = positionOf(item.msgid);
    return shard === wanted.shard ? number - wanted.number : NaN;
  };
  const next = items.findIndex((item, at) => at === correction || distance(item) > 0);
  const previous = items.findLastIndex((item, at) => at < next && distance(item) < 0);
  const earliest = previous < 0 ? undefined : items[previous].time + 1;
  const claimed = items[correction].written ?? earliest ?? items[next].time;
  const time = Math.min(Math.max(claimed, earliest ?? 0), items[next].time);
  let at = previous + 1;
  while (at < next && items[at].time <= time) at += 1;
  return { at: at - 0.5, time };
}

/** Positions go on counting in a new lineage of a shard. */
function positionOf(msgid = '') {
  const [, shard, number] = /^([^.]+)(?:\..*)?-(\d+)$/.exec(msgid) ?? [];
  return { shard, number: Number(number) };
}

/**
 * @param {Item[]} items
 * @param {Map<string | undefined, Item>} byId
 * @returns {Map<Item, Reaction[]>}
 */
function collectReactions(items, byId) {
  /** @type {Map<Item, Map<string, Item[]>>} */
  const standing = new Map();
  for (const reaction of items) {
    const message = reaction.kind === 'reaction' && !reaction.ignored && byId.get(reaction.about);
    if (!message) continue;
    const text = reaction.text ?? '';
    const byText = standing.get(message) ?? new Map();
    /** @type {Item[]} */
    const earlier = byText.get(text) ?? [];
    const others = earlier.filter((each) => !isSamePerson(each, reaction));
    standing.set(message, byText.set(text, reaction.removes ? others : [...others, reaction]));
  }
  return new Map([...standing].map(([message, byText]) => [message, summarize(byText)]));
}

/**
 * A guest who comes back tomorrow may have another address, and is still one person under one nick.
 * @param {Item} earlier
 * @param {Item} later
 */
function isSamePerson(earlier, later) {
  if (earlier.self && later.self) return true;
  return earlier.account ? earlier.account === later.account : fold(earlier.from) === fold(later.from);
}

/**
 * @param {Map<string, Item[]>} byText
 * @returns {Reaction[]}
 */
function summarize(byText) {
  return [...byText]
    .filter(([, all]) => all.length > 0)
    .slice(0, MAX_REACTIONS)
    .map(([text, all]) => ({ text, nicks: all.map(({ from }) => from ?? ''), isOwn: all.some(({ self }) => self) }));
}

/**
 * @param {Item | undefined} parent
 * @param {boolean} isRedacted
 * @returns {Quote}
 */
function quoteOf(parent, isRedacted) {
  if (!parent) return { status: isRedacted ? 'deleted' : 'unknown' };
  return parent.ignored ? { status: 'ignored' } : { status: 'shown', from: parent.from ?? '', text: parent.text ?? '' };
}
