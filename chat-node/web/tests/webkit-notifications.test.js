// Runs a tab and the service worker's presenter against a model of WebKit's notifications.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';

import { describePush } from '../notifications/notification-content.js';
import { NotificationPresenter } from '../notifications/notification-presenter.js';
import { NotificationTracker } from '../notifications/notification-tracker.js';
import { WorkerNotifications } from '../notifications/worker-notifications.js';
import { FakeChannel, corrected, said, timeOf } from './fake-channel.js';

const USER_AGENT = 'Mozilla/5.0 (iPhone) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.5 Safari/604.1';
const MENTION = said(1, 'bob', 'ann: look');

/** A service worker's registration in which tags replace nothing, and a new notification cannot be closed. */
class Phone {
  open = new Set();
  shownCount = 0;
  alerts = 0;
  history = [];
  presenter = new NotificationPresenter(this, { load: () => this.history, save: (entries) => (this.history = entries) });
  active = { postMessage: ({ type, content, id }) => this.presenter[type](content ?? id) };
  #timers = new Map();
  #nowMs = 0;

  constructor(context) {
    const serviceWorker = { addEventListener() {}, register() {}, ready: this };
    const globals = { navigator: { userAgent: USER_AGENT, serviceWorker }, document: { addEventListener() {} } };
    for (const [name, value] of Object.entries(globals)) {
      Object.defineProperty(globalThis, name, { value, configurable: true });
    }
    context.mock.method(globalThis, 'setTimeout', (callback, delayMs) => {
      this.#timers.set(callback, this.#nowMs + delayMs);
      return callback;
    });
    context.mock.method(globalThis, 'clearTimeout', (timer) => this.#timers.delete(timer));
  }

  async showNotification(title, options) {
    const closableAtMs = this.#nowMs + 30_000;
    const notification = { title, ...options, close: () => this.#nowMs >= closableAtMs && this.open.delete(notification) };
    this.open.add(notification);
    this.shownCount += 1;
    if (!options.silent) this.alerts += 1;
  }

  async getNotifications({ tag } = {}) {
    return [...this.open].filter((notification) => !tag || notification.tag === tag);
  }

  async push(payload) {
    const shownBefore = this.shownCount;
    await this.presenter.showPush(describePush(payload));
    assert.equal(this.shownCount, shownBefore + 1, 'every push shows one notification');
  }

  /** Opens a tab in the background, and returns a function that delivers a line to it. */
  async openTab({ expectsPush }) {
    const page = new FakeChannel();
    const worker = new WorkerNotifications(() => {}, assert.fail);
    const tracker = new NotificationTracker((key, buffer, item) => worker.show(buffer, item, { expectsPush }));
    await worker.start();
    page.chat.setVisible(false);
    return (line) => {
      page.deliver(line);
      tracker.update(page.chat.state);
    };
  }

  /** Lets time pass, and returns the texts of the open notifications. */
  async after(seconds) {
    await setImmediate();
    this.#nowMs += seconds * 1_000;
    for (const [callback, dueAtMs] of this.#timers) {
      if (dueAtMs <= this.#nowMs && this.#timers.delete(callback)) callback();
    }
    await setImmediate();
    return [...this.open].map(({ title, body }) => body ?? title);
  }
}

test('a mention that reaches a tab and is pushed is shown once', async (context) => {
  const phone = new Phone(context);
  const deliver = await phone.openTab({ expectsPush: true });
  deliver(MENTION);
  await phone.after(5);
  await phone.push(MENTION);
  assert.deepEqual(await phone.after(60), ['ann: look']);
  assert.deepEqual([phone.shownCount, phone.alerts], [1, 1]);
});

test('a tab shows a mention whose push does not arrive, unless it has been read', async (context) => {
  const phone = new Phone(context);
  const deliver = await phone.openTab({ expectsPush: true });
  deliver(MENTION);
  deliver(`:s MARKREAD #c timestamp=${timeOf(1)}`);
  assert.deepEqual(await phone.after(60), []);
  deliver(said(2, 'bob', 'ann: again'));
  assert.deepEqual(await phone.after(60), ['ann: again']);
});

test('a tab without a subscription shows a mention at once, and closes it when WebKit allows that', async (context) => {
  const phone = new Phone(context);
  const deliver = await phone.openTab({ expectsPush: false });
  deliver(MENTION);
  assert.deepEqual(await phone.after(1), ['ann: look']);
  deliver(`:s MARKREAD #c timestamp=${timeOf(1)}`);
  assert.deepEqual(await phone.after(60), []);
});

test('edits and repeated pushes leave one notification with the latest text', async (context) => {
  const phone = new Phone(context);
  for (const payload of [MENTION, corrected(2, 'bob', 'ann: see', 1), MENTION]) await phone.push(payload);
  assert.deepEqual(await phone.after(60), ['ann: see']);
  await phone.push(MENTION);
  assert.deepEqual(await phone.after(0), ['ann: see']);
  assert.equal(phone.alerts, 1);
});

test('the repeated push of a dismissed notification shows its message without a sound', async (context) => {
  const phone = new Phone(context);
  await phone.push(MENTION);
  phone.open.clear();
  await phone.push(MENTION);
  assert.deepEqual(await phone.after(60), ['ann: look']);
  assert.equal(phone.alerts, 1);
});
