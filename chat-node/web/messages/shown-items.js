// Derives the displayed items from a conversation's raw items. Raw items are kept in server order, but
// history pages arrive newest first, so corrections, quotes and reactions are recomputed from the whole list.
// Pure functions.

import { isSameAuthor } from './authors.js';
import { collectReactions } from './reactions.js';

/** @import { Item, Quote, Shown } from '../types.js' */

const MESSAGE_KINDS = new Set(['message', 'notice', 'action']);
const UNSHOWN_KINDS = new Set(['reaction', 'redaction', 'deleted', 'unshown']);

/** @type {WeakMap<Item[], Shown[]>} */
const shownItemsCache = new WeakMap();

/** @param {{ kind: string }} item */
export function isMessage({ kind }) {
  return MESSAGE_KINDS.has(kind);
}

/** @param {Item} item */
export function isTopicChange({ topic }) {
  return topic !== undefined;
}

/**
 * Returns whether an item is a correction, reaction or redaction.
 * @param {Item} item
 */
export function isChange({ kind, replaces }) {
  return kind === 'reaction' || kind === 'redaction' || replaces !== undefined;
}

/**
 * @param {Item[]} items
 * @returns {Shown[]}
 */
export function shownItems(items) {
  const shown = shownItemsCache.get(items) ?? computeShownItems(items);
  shownItemsCache.set(items, shown);
  return shown;
}

/**
 * Returns the message that has this msgid, or had it before a correction.
 * @param {Shown[]} shown
 * @param {string} msgid
 */
export function findMessage(shown, msgid) {
  return shown.find((item) => item.msgid === msgid || item.versions?.includes(msgid));
}

/**
 * Replaces each item that a redaction in `events` targets with a tombstone. The tombstone keeps the author
 * and position, which a correction of the message needs.
 * @param {Item[]} items
 * @param {Item[]} events
 * @returns {Item[]}
 */
export function withoutRedacted(items, events = items) {
  const redacted = redactedIds(events);
  const needsTombstone = (/** @type {Item} */ item) =>
    redacted.has(item.msgid) && !['deleted', 'redaction'].includes(item.kind);
  if (!items.some(needsTombstone)) return items;
  return items.map((item) => {
    const { key, kind, time, msgid, from, source, account, self, addressing } = item;
    return needsTombstone(item)
      ? { key, kind: 'deleted', was: kind, time, msgid, from, source, account, self, addressing }
      : item;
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
function computeShownItems(items) {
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
 * Moves each correction to the position of its first version, and omits the versions that it replaces.
 * @param {Item[]} items
 * @param {Map<string, number>} indexes The index of each item, by msgid.
 * @returns {Shown[]}
 */
function placeCorrections(items, indexes) {
  const successors = findLatestCorrections(items, indexes);
  if (successors.size === 0) return items;
  const positions = items.map(({ msgid }) => parsePosition(msgid));
  const slots = items.flatMap((item, at) => {
    if (successors.has(item.msgid ?? '')) return [];
    const versions = item.replaces?.filter((msgid) => successors.get(msgid) === item) ?? [];
    if (versions.length === 0) return [{ at, item }];
    const first = indexes.get(versions[0]);
    const place =
      first === undefined
        ? locateDeletedMessage(items, positions, versions[0], at)
        : { at: first, time: items[first].time };
    const key = first === undefined ? item.key : items[first].key;
    return [{ at: place.at, item: { ...item, key, time: place.time, versions } }];
  });
  return slots.sort((a, b) => a.at - b.at || a.item.time - b.item.time).map(({ item }) => item);
}

/**
 * Maps the msgid of each replaced message to its latest correction. The server does not validate corrections,
 * so one is accepted only if its author wrote the replaced message or, if that message is not loaded, deleted
 * it as its author rather than as a moderator.
 * @param {Item[]} items
 * @param {Map<string, number>} indexes
 */
function findLatestCorrections(items, indexes) {
  const redactions = new Map(items.filter(({ kind }) => kind === 'redaction').map((item) => [item.about, item]));
  /** @type {Map<string, Item>} */
  const successors = new Map();
  items.forEach((item, at) => {
    for (const msgid of item.replaces ?? []) {
      const index = indexes.get(msgid);
      const isInvalidTarget =
        index !== undefined && (index >= at || !MESSAGE_KINDS.has(items[index].was ?? items[index].kind));
      if (isInvalidTarget) continue;
      const proof = index === undefined ? redactions.get(msgid) : items[index];
      if (proof && !proof.moderated && isSameAuthor(proof, item)) successors.set(msgid, item);
    }
  });
  return successors;
}

/**
 * Estimates the index and time of a message that is no longer in history. Its msgid locates it between two
 * items of the same shard. The original time that the correction claims is clamped to that interval.
 * @param {Item[]} items
 * @param {{ shard: string, number: number }[]} positions The log position of each item.
 * @param {string} msgid
 * @param {number} correction The index of the message's correction in `items`.
 */
function locateDeletedMessage(items, positions, msgid, correction) {
  const wanted = parsePosition(msgid);
  let previous = -1;
  let next = correction;
  // Search backwards, because most corrections closely follow their message.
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

/**
 * Parses a msgid into its shard and log position. The lineage part, which changes when log entries may have
 * been lost, is ignored because positions keep increasing across lineages.
 */
function parsePosition(msgid = '') {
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
  if (parent.ignored) return { status: 'ignored' };
  const { from = '', displayName, text = '', self } = parent;
  return { status: 'shown', from, ...(displayName && { displayName }), text, isOwn: Boolean(self) };
}
