// Plans a team's year: who sends which IRC command when, and how many alerts arrive. Pure.

import { ACCOUNTS, randomSentence, randomTopic, SERVICES } from './texts.mjs';

/** @import { Random } from './random.mjs' */

/**
 * @typedef {object} Moment What happens at one time. Only the commands of one account have a defined order.
 * @property {number} time In Unix milliseconds.
 * @property {{ nick: string, line: string }[]} commands
 * @property {number} alertCount
 */

/**
 * @typedef {object} Facts What the web client must show to the on-call user after the year.
 * @property {Record<string, number>} unread The number of unread messages in each channel except #alerts, and from
 *   each account that has sent unread direct messages.
 * @property {string} openIncident The channel of an incident that the on-call user has opened.
 * @property {{ channel: string, time: number, texts: string[] }} springIncident
 */

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
/** The number of days that the room's history covers. */
const DAYS = 364;
/** Ordinary activity happens in slots, because each moment costs the generator a round trip to the node's disk. */
const SLOTS_PER_DAY = 6;
const SLOT_MS = DAY_MS / SLOTS_PER_DAY;
const SLOT_COUNT = DAYS * SLOTS_PER_DAY;
/** The slot after which the on-call user reads everything, and leaves for three days. */
const LAST_READ_SLOT = SLOT_COUNT - 3 * SLOTS_PER_DAY;
/** Enough for a message in each shard on each day. A shard treats a longer pause as a clock jump. */
const MESSAGES_PER_SLOT = 6;
/** An ordinary incident is opened, joined, discussed and archived in consecutive slots. */
const SLOTS_PER_INCIDENT = 4;
const OPEN_INCIDENTS = 4;
const SPRING_MESSAGES = 300;

export const ARCHIVED_INCIDENTS = 500;
export const ON_CALL = ACCOUNTS[0].nick;
/** A member of the open incident. */
export const COLLEAGUE = ACCOUNTS[1];
/** Only the spring incident has this word in its topic. */
export const SPRING_TOPIC_WORD = 'certificate';
/** Only one message of the year has this word. It is in the spring incident. */
export const SPRING_SEARCH_WORD = 'intermediate';

const NICKS = ACCOUNTS.map(({ nick }) => nick);
const OTHERS = NICKS.filter((nick) => nick !== ON_CALL);
/** With #general, #alerts and the open incidents, these make 60 open channels. */
const TEAM_CHANNELS = SERVICES.flatMap((service) => [`#dev-${service}`, `#ops-${service}`]);

/**
 * @param {Random} random
 * @param {number} endTime
 * @param {number} alertCount
 * @returns {{ moments: Moment[], facts: Facts }} The moments are in chronological order.
 */
export function planYear(random, endTime, alertCount) {
  const calendar = new Calendar(endTime - DAYS * DAY_MS);
  const members = planChannels(calendar, random);
  const { openIncidents, springIncident } = planIncidents(calendar, random);
  planConversations(calendar, random, members);
  for (let slot = 0; slot < SLOT_COUNT; slot += 1) {
    const dueAfter = (/** @type {number} */ slots) => Math.floor((alertCount * slots) / SLOT_COUNT);
    calendar.at(slot + 1).alertCount = dueAfter(slot + 1) - dueAfter(slot);
  }

  // The accounts join #alerts late, which spares the node the delivery of each alert to 40 clients.
  const channels = [...members.keys(), ...openIncidents];
  calendar.send(LAST_READ_SLOT, ON_CALL, 'JOIN #alerts', 1);
  for (const target of ['#alerts', ...channels, ...OTHERS]) calendar.markRead(LAST_READ_SLOT, target, 2);
  calendar.send(LAST_READ_SLOT, ON_CALL, 'QUIT', 3);
  for (const nick of OTHERS) calendar.send(SLOT_COUNT, nick, 'JOIN #alerts', 1);

  const unread = { ...Object.fromEntries(channels.map((channel) => [channel, 0])), ...calendar.unread };
  return { moments: calendar.moments, facts: { unread, openIncident: openIncidents[0], springIncident } };
}

/**
 * Plans the first day. Returns the members of each permanent channel, other than the on-call user, who is in all.
 * @param {Calendar} calendar
 * @param {Random} random
 */
function planChannels(calendar, random) {
  for (const { nick, displayName } of ACCOUNTS) calendar.send(0, nick, `SETNAME :${displayName}`);
  const members = new Map([['#general', OTHERS]]);
  for (const channel of TEAM_CHANNELS) members.set(channel, random.sample(OTHERS, 3 + random.below(8)));
  for (const [channel, [founder, ...rest]] of members) {
    calendar.send(0, founder, `JOIN ${channel}`);
    for (const nick of [ON_CALL, ...rest]) calendar.send(0, nick, `JOIN ${channel}`, 1);
  }
  return members;
}

/**
 * Plans the messages in the permanent channels, and the direct messages to the on-call user.
 * @param {Calendar} calendar
 * @param {Random} random
 * @param {Map<string, string[]>} members
 */
function planConversations(calendar, random, members) {
  const channels = [...members];
  for (let slot = 1; slot <= SLOT_COUNT; slot += 1) {
    for (const [channel, nicks] of random.sample(channels, MESSAGES_PER_SLOT)) {
      calendar.say(slot, random.pick(nicks), channel, randomSentence(random));
    }
    if (slot % SLOTS_PER_DAY === 0) calendar.say(slot, random.pick(OTHERS), ON_CALL, randomSentence(random));
    // A read marker is an entry in the directory shard, which must not pause for a day either.
    calendar.markRead(slot, '#general', 0, OTHERS[0]);
  }
}

/**
 * Plans all incidents. The on-call user is in each of them, and so has as many read markers as an account can have.
 * @param {Calendar} calendar
 * @param {Random} random
 */
function planIncidents(calendar, random) {
  const spacing = (LAST_READ_SLOT - 2 * SLOTS_PER_INCIDENT) / ARCHIVED_INCIDENTS;
  const slotOf = (/** @type {number} */ index) => 1 + Math.floor(Math.min(index, ARCHIVED_INCIDENTS) * spacing);
  const springIndex = Math.ceil(findSpringSlot(calendar) / spacing);
  const openIncidents = [];
  let springIncident;
  for (let index = 0; index < ARCHIVED_INCIDENTS + OPEN_INCIDENTS; index += 1) {
    const slot = slotOf(index);
    const isOpen = index >= ARCHIVED_INCIDENTS;
    const service = random.pick(SERVICES);
    const channel = `#inc-${String(index + 1).padStart(3, '0')}-${service}`;
    const responders = [...new Set([...(isOpen ? [COLLEAGUE.nick] : []), ...random.sample(OTHERS, 4)])];
    const [founder, ...rest] = isOpen ? [ON_CALL, ...responders] : [...responders, ON_CALL];
    const topic = index === springIndex ? `Expired ${SPRING_TOPIC_WORD} in ${service}` : randomTopic(random, service);
    calendar.send(slot, founder, `JOIN ${channel}`);
    calendar.send(slot, founder, `TOPIC ${channel} :${topic}`);
    for (const nick of rest) calendar.send(slot + 1, nick, `JOIN ${channel}`);

    if (index === springIndex) {
      springIncident = planSpringIncident(calendar, random, { channel, responders, slot: slot + 1 });
    } else {
      for (let count = 5 + random.below(20); count > 0; count -= 1) {
        calendar.say(slot + 2, random.pick(responders), channel, randomSentence(random));
      }
    }
    if (isOpen) {
      openIncidents.push(channel);
    } else {
      calendar.markRead(slot + 3, channel);
      calendar.send(slot + 3, founder, `CHANSERV ARCHIVE ${channel}`);
    }
  }
  return { openIncidents, springIncident };
}

/**
 * Plans a long discussion with one message per minute, so that the order of its messages is defined.
 * @param {Calendar} calendar
 * @param {Random} random
 * @param {{ channel: string, responders: string[], slot: number }} incident
 */
function planSpringIncident(calendar, random, { channel, responders, slot }) {
  const texts = Array.from({ length: SPRING_MESSAGES }, () => randomSentence(random));
  texts[SPRING_MESSAGES / 10] = `Found the cause: the ${SPRING_SEARCH_WORD} CA expired at midnight.`;
  texts[SPRING_MESSAGES - 1] = 'Resolved. The postmortem follows tomorrow.';
  for (const [index, text] of texts.entries()) calendar.say(slot, random.pick(responders), channel, text, 1 + index);
  return { channel, time: calendar.timeOf(slot), texts };
}

/**
 * Returns the first slot in April or May. It skips two weeks, so that the incident does not expire soon in kept data.
 * @param {Calendar} calendar
 */
function findSpringSlot(calendar) {
  const [april, may] = [3, 4];
  let slot = 14 * SLOTS_PER_DAY;
  while (![april, may].includes(new Date(calendar.timeOf(slot)).getUTCMonth())) slot += 1;
  return slot;
}

/** Collects the moments. A time is given as a slot, and optionally the minutes after its start. */
class Calendar {
  /** @type {Record<string, number>} The number of messages that the on-call user has missed in each conversation. */
  unread = {};
  #startTime;
  /** @type {Map<number, Moment>} */
  #moments = new Map();

  /** @param {number} startTime */
  constructor(startTime) {
    this.#startTime = startTime;
  }

  get moments() {
    return [...this.#moments.values()].sort((first, second) => first.time - second.time);
  }

  /** @param {number} slot */
  timeOf(slot, minutes = 0) {
    return this.#startTime + slot * SLOT_MS + minutes * MINUTE_MS;
  }

  /** @param {number} slot */
  at(slot, minutes = 0) {
    const time = this.timeOf(slot, minutes);
    const moment = this.#moments.get(time) ?? { time, commands: [], alertCount: 0 };
    this.#moments.set(time, moment);
    return moment;
  }

  /**
   * @param {number} slot
   * @param {string} nick
   * @param {string} line
   */
  send(slot, nick, line, minutes = 0) {
    this.at(slot, minutes).commands.push({ nick, line });
  }

  /**
   * @param {number} slot
   * @param {string} nick
   * @param {string} target
   * @param {string} text
   */
  say(slot, nick, target, text, minutes = 0) {
    this.send(slot, nick, `PRIVMSG ${target} :${text}`, minutes);
    const conversation = target === ON_CALL ? nick : target;
    if (slot > LAST_READ_SLOT) this.unread[conversation] = (this.unread[conversation] ?? 0) + 1;
  }

  /**
   * @param {number} slot
   * @param {string} target
   */
  markRead(slot, target, minutes = 0, nick = ON_CALL) {
    const timestamp = new Date(this.timeOf(slot, minutes)).toISOString();
    this.send(slot, nick, `MARKREAD ${target} timestamp=${timestamp}`, minutes);
  }
}
