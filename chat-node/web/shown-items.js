// What the user sees of a conversation's items. These are kept as the server ordered them, and history arrives from the
// newest page to the oldest: so corrections, quotes and reactions are worked out from all of them. Pure functions.

import { isSameAuthor } from './authors.js';
import { collectReactions } from './reactions.js';

/** @import { Item, Quote, Shown } from './types.js' */

const MESSAGE_KINDS = new Set(['message', 'notice', 'action']);
const UNSHOWN_KINDS = new Set(['reaction', 'redaction', 'deleted', 'unshown']);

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
  const positions = items.map(({ msgid }) => positionOf(msgid));
  const slots = items.flatMap((item, at) => {
    if (successors.has(item.msgid ?? '')) return [];
    const versions = item.replaces?.filter((msgid) => successors.get(msgid) === item) ?? [];
    if (versions.length === 0) return [{ at, item }];
    const first = indexes.get(versions[0]);
    const place =
      first === undefined ? placeOfDeleted(items, positions, versions[0], at) : { at: first, time: items[first].time };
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
 * @param {{ shard: string, number: number }[]} positions Of the items.
 * @param {string} msgid
 * @param {number} correction The index of its correction.
 */
function placeOfDeleted(items, positions, msgid, correction) {
  const wanted = positionOf(msgid);
  let [previous, next] = [-1, correction];
  // Backwards, because most corrections follow their message closely.
  for (let at = correction - 1; at >= 0 && previous < 0; at -= 1) {
    const { shard, number } = positions[at];
    if (shard === wanted.shard && number > wanted.number) next = at;
    if (shard === wanted.shard && number < wanted.number) previous = at;
  }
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
 * @param {Item | undefined} parent
 * @param {boolean} isRedacted
 * @returns {Quote}
 */
function quoteOf(parent, isRedacted) {
  if (!parent) return { status: isRedacted ? 'deleted' : 'unknown' };
  return parent.ignored ? { status: 'ignored' } : { status: 'shown', from: parent.from ?? '', text: parent.text ?? '' };
}
