// The items of a conversation: appends items, merges history, marks gaps, and groups items into
// rows. Pure functions.

import { isCounted } from './unread/unread.js';

const MAX_LIVE_ITEMS = 3_000;
const TRIM_TO_ITEMS = 2_500;
/** With more items than this, scrolling back loads no older ones. */
export const MAX_LOADED_ITEMS = 10_000;
const GROUP_MS = 5 * 60_000;
const PRESENCE_KINDS = new Set(['join', 'part', 'quit', 'nick']);
const MESSAGE_KINDS = new Set(['message', 'notice', 'action']);
const MAX_NAMES = 4;

/** Adds an item before the unacknowledged messages. Returns the same list if it has the item. */
export function append(items, item) {
  if (items.some((known) => isSameItem(known, item))) return items;
  let at = items.length;
  if (!isUnacknowledged(item)) while (at > 0 && isUnacknowledged(items[at - 1])) at -= 1;
  return [...items.slice(0, at), item, ...items.slice(at)];
}

/** Drops the oldest items if there are too many. Returns `[items, dropped]`. */
export function trim(items) {
  if (items.length <= MAX_LIVE_ITEMS) return [items, false];
  return [items.slice(items.length - TRIM_TO_ITEMS), true];
}

export function replaceItem(items, key, change) {
  return items.map((item) => (item.key === key ? { ...item, ...change } : item));
}

/**
 * Merges a batch of history into `items`; both are sorted already.
 *
 * With `latest`, the batch contains the latest messages. If it does not reach back to the existing
 * items, a gap item is added between the two.
 *
 * With `gap`, the key of a gap item, the batch was requested to fill that gap. The gap item is
 * removed if the batch reaches the messages before it, and becomes `final` if the batch contains
 * nothing new.
 */
export function mergeHistory(items, batch, { latest = false, gap = '' } = {}) {
  const known = new Set(items.map((item) => item.msgid).filter(Boolean));
  const fresh = batch.filter((item) => !known.has(item.msgid));
  if (gap !== '') return fillGap(merge(items, fresh), batch, fresh, gap);
  if (fresh.length === 0) return items;
  // Messages that came while the batch was under way are in it too, and do not show that it reaches back.
  const lastKnown = items.findLast((item) => item.kind === 'gap' || (isStored(item) && !isBefore(batch[0], item)));
  const hasGap = latest && lastKnown?.msgid && fresh[0] === batch[0];
  return merge(items, hasGap ? [gapItem(`gap:${fresh[0].key}`, lastKnown.time, ''), ...fresh] : fresh);
}

function fillGap(items, batch, fresh, gap) {
  const at = items.findIndex((item) => item.key === gap);
  const before = new Set(
    items
      .slice(0, Math.max(at, 0))
      .map((item) => item.msgid)
      .filter(Boolean),
  );
  // History no longer has a deleted message, so no batch can reach it.
  const last = items.findLast((item) => before.has(item.msgid));
  const passesDeleted = last?.kind === 'deleted' && fresh.length === 0;
  if (passesDeleted || batch.some((item) => before.has(item.msgid))) return items.filter((item) => item.key !== gap);
  return fresh.length === 0 ? replaceItem(items, gap, { final: true }) : items;
}

function merge(items, older) {
  const merged = [];
  let next = 0;
  let storedAt = 0;
  for (const [at, item] of items.entries()) {
    // A note has the time of the browser's clock, which may be ahead. It must not pull history past the next stored item.
    while (storedAt < items.length && (storedAt < at || !items[storedAt].msgid)) storedAt += 1;
    const belongsHere = (candidate) => isBefore(candidate, item) && isBefore(candidate, items[storedAt] ?? item);
    while (next < older.length && belongsHere(older[next])) merged.push(older[next++]);
    merged.push(item);
  }
  return [...merged, ...older.slice(next)];
}

export function gapItem(key, time, oldest) {
  return { key, kind: 'gap', time, oldest };
}

function isSameItem(known, item) {
  return known.key === item.key || (known.msgid === item.msgid && hasOwnMsgid(known) && hasOwnMsgid(item));
}

function hasOwnMsgid(item) {
  return Boolean(item.msgid) && !PRESENCE_KINDS.has(item.kind);
}

/** Whether history would have this item. */
function isStored(item) {
  return hasOwnMsgid(item) && !item.to && item.kind !== 'deleted';
}

/** Whether this is an own message that waits for the server. Such messages stay at the end. */
function isUnacknowledged(item) {
  return item.state === 'pending' || item.state === 'waiting';
}

function isBefore(older, item) {
  if (isUnacknowledged(item)) return true;
  const [a, b] = [streamPosition(older.msgid), streamPosition(item.msgid)];
  if (a && b && a.stream === b.stream) return a.number < b.number;
  if (older.time !== item.time) return older.time < item.time;
  return older.kind !== 'gap' && item.kind !== 'gap';
}

function streamPosition(msgid) {
  const match = /^(.+)-(\d+)$/.exec(msgid ?? '');
  return match ? { stream: match[1], number: Number(match[2]) } : null;
}

/**
 * Returns the rows to draw, as `{ key, kind, stamp, … }`. A row needs to be drawn again only if its
 * `stamp` has changed. Each new day and the time at which the user stopped reading (`marker`) get a
 * divider row; consecutive changes of presence (join, part, quit, nick) become a single row. What a
 * day is called depends on `now`.
 */
export function rows(items, { marker = null, dayOf = localDay, now = 0 } = {}) {
  const shown = [];
  let day = '';
  let before = null;
  let markNext = marker !== null;
  for (let at = 0; at < items.length; at += 1) {
    const item = items[at];
    const itemDay = dayOf(item.time);
    if (itemDay !== day) {
      shown.push({ key: `day:${itemDay}`, kind: 'day', stamp: dayOf(now), time: item.time });
      [day, before] = [itemDay, null];
    }
    if (markNext && item.time > marker && isCounted(item)) {
      shown.push({ key: 'marker', kind: 'marker', stamp: item.key, time: item.time });
      [markNext, before] = [false, null];
    }
    if (PRESENCE_KINDS.has(item.kind)) {
      let end = at;
      while (end + 1 < items.length && joinsGroup(items[end + 1], itemDay, dayOf)) end += 1;
      const group = items.slice(at, end + 1);
      shown.push(presenceRow(group));
      before = null;
      at = end;
    } else {
      const head = !(before && continuesGroup(before, item));
      shown.push({ key: item.key, kind: item.kind, item, head, stamp: stamp(item, head), time: item.time });
      before = MESSAGE_KINDS.has(item.kind) ? item : null;
    }
  }
  return shown;
}

function joinsGroup(item, day, dayOf) {
  return PRESENCE_KINDS.has(item.kind) && dayOf(item.time) === day;
}

function presenceRow(group) {
  const [first, last] = [group[0], group.at(-1)];
  const { text, full } = presenceText(group);
  return { key: first.key, kind: 'presence', text, full, time: last.time, stamp: `${last.key} ${group.length}` };
}

function continuesGroup(before, item) {
  return (
    item.kind === 'message' &&
    before.kind === 'message' &&
    !item.quote &&
    before.from === item.from &&
    before.bot === item.bot &&
    before.to === item.to &&
    item.time - before.time < GROUP_MS
  );
}

function stamp(item, head) {
  const { kind, msgid, state, final, reason, text, time, versions, quote, reactions } = item;
  const related = quote || reactions ? JSON.stringify([quote, reactions]) : '';
  const details = [related, item.repliesToUser, item.displayName];
  return [kind, head, msgid, state, final, reason, text, time, versions, ...details].join('\u0000');
}

/** Describes changes of presence in one sentence. `text` names a few people, `full` everybody. */
export function presenceText(group) {
  const presenceSteps = new Map();
  const renames = [];
  const reasons = new Map();
  for (const { kind, who, now, reason } of group) {
    if (kind === 'nick') {
      renames.push(`${who} is now ${now}`);
      if (presenceSteps.has(who)) {
        presenceSteps.set(now, presenceSteps.get(who));
        presenceSteps.delete(who);
      }
      continue;
    }
    const step = kind === 'join' ? 'in' : 'out';
    presenceSteps.set(who, [...(presenceSteps.get(who) ?? []), step]);
    if (kind !== 'join' && reason) reasons.set(who, reason);
  }
  const lists = { joined: [], left: [], 'joined and left': [], 'left and came back': [] };
  for (const [who, steps] of presenceSteps) lists[presenceVerb(steps)].push(who);
  const sentence = (limit) =>
    Object.entries(lists)
      .filter(([, people]) => people.length > 0)
      .map(([verb, people]) => `${peopleText(people, limit)} ${verb}`)
      .concat(renames.length > limit ? [`${renames.length} people changed their names`] : renames)
      .join(' · ');
  const single = group.length === 1 ? reasons.get(group[0].who) : undefined;
  const text = sentence(MAX_NAMES);
  return { text: single ? `${text} (${single})` : text, full: sentence(Infinity) };
}

function presenceVerb(steps) {
  const [first, last] = [steps[0], steps.at(-1)];
  if (first === last) return first === 'in' ? 'joined' : 'left';
  return first === 'in' ? 'joined and left' : 'left and came back';
}

function peopleText(people, limit) {
  if (people.length === 1) return people[0];
  if (people.length <= limit) return `${people.slice(0, -1).join(', ')} and ${people.at(-1)}`;
  return `${people.slice(0, limit - 1).join(', ')} and ${people.length - limit + 1} others`;
}

function localDay(time) {
  const date = new Date(time);
  return `${date.getFullYear()}-${date.getMonth() + 1}-${date.getDate()}`;
}
