// The on-call user's shift after the generated year: the steps that the benchmark performs, checks and measures.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { PASSWORD, waitForManagedAccount } from '../account.mjs';
import { IrcClient } from '../irc-client.mjs';
import { overflow } from '../layout.mjs';
import { hasDraft, hasFocus, push, reads, settle } from '../messages.mjs';
import { SlowLink } from '../slow-link.mjs';
import { until } from '../wait.mjs';
import { ARCHIVED_INCIDENTS, COLLEAGUE, ON_CALL, SPRING_SEARCH_WORD, SPRING_TOPIC_WORD } from './plan.mjs';
import { Random } from './random.mjs';
import { timeWhen, timeWhenShown } from './stopwatch.mjs';
import { configureTeamRoom, postAlert } from './team-room.mjs';
import { randomAlert } from './texts.mjs';

/** @import { World } from '../world.mjs' */
/** @import { Year } from './generate.mjs' */
/** @typedef {{ width: number, height: number, phone?: boolean }} Display */
/** @typedef {Map<string, number>} Results The value of each row of the table. Its label includes the unit. */

/** Replaces the default of five minutes, so that the first visit's session has ended before the later visit. */
const RESUME_WINDOW = '2s';
const ALERTS_BETWEEN_VISITS = 100;
/** A page counts as loaded once it has received nothing for this long. */
const IDLE_MS = 1_000;

/**
 * Starts the world's chat node on a copy of the year, and performs all steps.
 * @param {World} world
 * @param {Year} year
 * @param {Display} display
 * @returns {Promise<Results>}
 */
export async function measureShift(world, year, display) {
  const { node } = world;
  fs.cpSync(year.dataDirectory, node.dataDirectory, { recursive: true });
  await node.start({ ...configureTeamRoom(node), resumeWindow: RESUME_WINDOW });
  await waitForManagedAccount(world, COLLEAGUE.nick);
  const colleague = new IrcClient(node.irc, COLLEAGUE.nick, PASSWORD);
  const link = await SlowLink.to(node.web);
  try {
    await colleague.hears(/ 376 /);
    colleague.send(`JOIN ${year.facts.openIncident}`);
    await settle(colleague);
    const shift = new Shift(world, year, display, link, colleague);
    await shift.loadPage();
    await shift.signIn();
    await shift.returnLater();
    await shift.receiveMention();
    await shift.answer();
    await shift.closeIncident();
    await shift.findInArchive();
    await shift.findBySearch();
    await shift.download();
    return shift.results;
  } finally {
    colleague.close();
    link.close();
  }
}

class Shift {
  /** @type {Results} */
  results = new Map();
  #world;
  #facts;
  #random;
  #display;
  #link;
  #colleague;
  /** @type {import('../person.mjs').Person} */
  #user;
  #screenshotCount = 0;

  /**
   * @param {World} world
   * @param {Year} year
   * @param {Display} display
   * @param {SlowLink} link
   * @param {IrcClient} colleague
   */
  constructor(world, { facts, seed }, display, link, colleague) {
    this.#world = world;
    this.#facts = facts;
    this.#random = new Random(seed);
    this.#display = display;
    this.#link = link;
    this.#colleague = colleague;
  }

  get #page() {
    return this.#user.page;
  }

  async loadPage() {
    this.#user = await this.#world.person(ON_CALL, this.#display);
    await this.#measure('first load, until the sign-in form', () => this.#navigate(), '#nick');
    await this.#recordDownloadSize('first load');
    await this.#review('form');
  }

  async signIn() {
    await this.#page.write('#nick', ON_CALL);
    await this.#page.write('#password', PASSWORD);
    const startedAt = Date.now();
    await push(this.#user, '#enter-button');
    this.#record('sign-in, until all unread counts', startedAt, await this.#timeWhenCounted());
    await this.#waitUntilIdle();
    await this.#review('signed-in');
    await this.#showSidebar();
    await this.#measure('open #alerts after three days', () => this.#pushTab('#alerts'), '.row.hook');
    await this.#recordDownloadSize('open #alerts after three days');
    await this.#review('unread-alerts');
  }

  async returnLater() {
    await this.#page.closeTab();
    await this.#colleague.hears(new RegExp(`^:${ON_CALL}!\\S+ QUIT`));
    const { node } = this.#world;
    const alerts = Array.from({ length: ALERTS_BETWEEN_VISITS - 1 }, () => randomAlert(this.#random));
    await Promise.all(alerts.map((alert) => postAlert(node, alert)));
    const newest = 'This is the newest alert.';
    await postAlert(node, randomAlert(this.#random, newest));
    this.#user = await this.#world.blankTab(this.#user, this.#display);
    this.#link.cut();
    this.#link.takeTraffic();

    const startedAt = Date.now();
    await this.#navigate();
    const [shownAt, connectedAt, countedAt] = await Promise.all([
      timeWhenShown(this.#page, '.row.hook', newest),
      timeWhen(this.#page, 'the page is connected', () => document.querySelector('#status[data-phase="online"]')),
      this.#timeWhenCounted(),
    ]);
    this.#record('later visit, until the newest alert', startedAt, shownAt);
    this.#record('later visit, from connecting until all unread counts', connectedAt, countedAt);
    await this.#recordDownloadSize('later visit');
    await this.#review('later-visit');
  }

  async receiveMention() {
    const channel = this.#facts.openIncident;
    const question = 'the fix is deployed. Can we close this?';
    const startedAt = Date.now();
    this.#colleague.send(`PRIVMSG ${channel} :@${ON_CALL} ${question}`);
    const isMarked = (/** @type {string} */ key) => document.querySelector(`.meant [data-key="${key}"]`);
    const markedAt = await timeWhen(this.#page, `${channel} is marked for a mention`, isMarked, channel);
    this.#record('a mention, until it is marked', startedAt, markedAt);
    if (this.#display.phone) await timeWhenShown(this.#page, '#open-sidebar:has(#menu-badge:not([hidden], :empty))');
    await this.#showSidebar();
    await timeWhenShown(this.#page, `[data-key="${channel}"], #pointer-above, #pointer-below`);
    await this.#review('mention');
    await this.#measure('open the mention', () => this.#pushTab(channel), '.row.mention', question);
  }

  async answer() {
    await push(this.#user, '#say');
    await hasFocus(this.#user, '#say');
    await this.#page.type(`@${COLLEAGUE.displayName.split(' ')[0]}`);
    await timeWhenShown(this.#page, '#mentions-0', COLLEAGUE.displayName);
    await this.#review('completion');
    await push(this.#user, '#mentions-0');
    await hasDraft(this.#user, `@${COLLEAGUE.nick} `);
    const answer = 'yes, I am closing it.';
    await this.#page.type(answer);
    const send = () => push(this.#user, '#send');
    await this.#measure('answer, until it is stored', send, '.row.self[data-state="acknowledged"]', answer);
    await this.#colleague.hears(new RegExp(`^:${ON_CALL}!\\S+ PRIVMSG \\S+ :@${COLLEAGUE.nick} ${answer}$`));
    await this.#review('answer');
  }

  async closeIncident() {
    const channel = this.#facts.openIncident;
    if (this.#display.phone) await push(this.#user, '#open-people');
    await this.#page.locate('#open-channel');
    await this.#review('people');
    await push(this.#user, '#open-channel');
    await this.#page.locate('#channel-archive');
    await this.#review('channel-details');
    await this.#measure('archive the incident', () => push(this.#user, '#channel-archive'), '#archived-reopen');
    await this.#colleague.hears(new RegExp(` PART ${channel} :Archived by ${ON_CALL}$`));
    await reads(this.#user, `.tab-name[data-key="${channel}"]`);
    await this.#review('archived');
  }

  async findInArchive() {
    const { channel, texts } = this.#facts.springIncident;
    await this.#showSidebar();
    const openList = () => push(this.#user, '#open-archives');
    await this.#measure('list the archived channels', openList, '#archives-note', `${ARCHIVED_INCIDENTS + 1} channels`);
    await this.#review('archive');
    const filter = () => this.#page.write('#archives-query', SPRING_TOPIC_WORD);
    await this.#measure('filter that list by a topic', filter, '#archives-list li:only-child', channel);
    await this.#review('archive-filtered');
    const open = () => push(this.#user, '#archives-list button');
    await this.#measure('open the incident from last spring', open, '.row.message', texts.at(-1));
    await this.#review('spring-incident');
  }

  async findBySearch() {
    const { channel, time } = this.#facts.springIncident;
    await this.#showSidebar();
    await this.#pushTab('#general');
    await this.#user.isIn('#general');
    await push(this.#user, '#open-search');
    await this.#page.write('#search-query', SPRING_SEARCH_WORD);
    await this.#measure('search the year for a word', () => this.#page.press('Enter'), '.hit', SPRING_SEARCH_WORD);
    await reads(this.#user, '.hit-place', channel);
    const sentAt = Date.parse(await this.#page.ask(() => document.querySelector('.hit time').dateTime));
    assert.ok(Math.abs(sentAt - time) < 3_600_000, 'the message was sent in the first hour of the incident');
    await this.#review('search');
    const open = () => push(this.#user, '.hit');
    await this.#measure('open the search result', open, '.row[data-found]', SPRING_SEARCH_WORD);
    await this.#review('search-result');
  }

  async download() {
    const { texts } = this.#facts.springIncident;
    const directory = await this.#page.allowDownloads();
    await push(this.#user, '#open-transcript');
    await push(this.#user, '#transcript-json');
    const download = () => push(this.#user, '#transcript-download');
    await this.#measure(`download its ${texts.length} messages`, download, '#transcript-note', 'Downloaded');
    // The file can exist before it has its content.
    const isSaved = (/** @type {string} */ name) => name.endsWith('.jsonl') && fs.statSync(path.join(directory, name)).size > 0;
    const findFile = () => fs.readdirSync(directory).find(isSaved);
    const file = await until('the file is saved', findFile);
    const lines = fs.readFileSync(path.join(directory, file), 'utf8').trimEnd().split('\n');
    const messages = lines.map((line) => JSON.parse(line)).filter(({ kind }) => kind === 'message');
    assert.deepEqual(messages.map(({ text }) => text), texts, 'the downloaded messages');
    await this.#review('download');
  }

  /** Opens the page, without waiting until it has loaded. */
  #navigate() {
    return this.#page.call('Page.navigate', { url: this.#link.address });
  }

  async #showSidebar() {
    if (this.#display.phone) await push(this.#user, '#open-sidebar');
    await this.#page.locate('#open-archives');
  }

  /** @param {string} key */
  #pushTab(key) {
    return push(this.#user, `.tab-name[data-key="${key}"]`);
  }

  /** Waits until the sidebar has the right count for each conversation, other than those that the shift reads first. */
  #timeWhenCounted() {
    const expected = Object.entries(this.#facts.unread).filter(([key]) => key !== '#general');
    const hasCounts = (/** @type {[string, number][]} */ counts) =>
      counts.every(([key, count]) => {
        const tab = document.querySelector(`.tab-name[data-key="${key}"]`);
        return tab && Number(tab.querySelector('.badge')?.textContent ?? 0) === count;
      });
    return timeWhen(this.#page, `the unread counts are ${expected.join(' ')}`, hasCounts, expected);
  }

  /**
   * Records the time from the start of `action` until an element with `text` is on the screen.
   * @param {string} label
   * @param {() => Promise<unknown>} action
   * @param {string} selector
   */
  async #measure(label, action, selector, text = '') {
    const startedAt = Date.now();
    await action();
    this.#record(label, startedAt, await timeWhenShown(this.#page, selector, text));
  }

  /**
   * @param {string} label
   * @param {number} startedAt
   * @param {number} endedAt
   */
  #record(label, startedAt, endedAt) {
    this.results.set(`${label}, ms`, endedAt - startedAt);
  }

  /**
   * Waits until the link is idle, and records how much the page has received.
   * @param {string} label
   */
  async #recordDownloadSize(label) {
    this.results.set(`${label}, kB`, (await this.#waitUntilIdle()) / 1000);
  }

  /** Returns the number of bytes that the page has received since the previous call. */
  async #waitUntilIdle() {
    let bytes = 0;
    await until('the page has stopped loading', async () => {
      await sleep(IDLE_MS);
      const { bytesDown } = this.#link.takeTraffic();
      bytes += bytesDown;
      return bytesDown === 0;
    });
    return bytes;
  }

  /**
   * Saves a screenshot, and checks that the page fits the screen.
   * @param {string} name
   */
  async #review(name) {
    this.#screenshotCount += 1;
    await this.#world.picture(this.#user, `${String(this.#screenshotCount).padStart(2, '0')}-${name}`);
    assert.deepEqual(await overflow(this.#page, this.#display.width), [], `the layout of ${name}`);
  }
}
