// Tests the conversation that is open when a page loads, which is read before its mentions are counted.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { parseLine } from '../irc.js';
import { FakeChannel, said, timeOf } from './fake-channel.js';
import { FakePage, NEWER_CAPS } from './fake-page.js';

const CAPS = `${NEWER_CAPS} chatroom.dev/unread no-implicit-names`;
const msOf = (number) => Date.parse(timeOf(number));
const alerts = (from, count) => Array.from({ length: count }, (_, n) => said(from + n, 'bob', 'alert'));
const STORM = alerts(2_951, 50);
const PARTIAL = '900 0 0 partial';
const COMPLETE = '2999 1 0 complete 0.0-2';

/** A new tab on `#c`, which was read up to line 1. */
class Visit extends FakePage {
  moreCaps = CAPS;
  answer = FakeChannel.prototype.answer;
  #written = [];

  constructor(device = new FakeChannel({ caps: CAPS, history: alerts(1, 1) }).closeTab()) {
    super(device);
    this.chat.resumeSession();
    this.welcome('#c');
    this.deliver(':ann!u@h JOIN #c', `:s MARKREAD #c timestamp=${timeOf(1)}`);
  }

  /** Removes and returns the lines with this command that the page has sent, after ten seconds. */
  take(command) {
    this.server.advance(10_000);
    const lines = [...this.#written, ...this.server.socket.takeWritten().map(parseLine)];
    this.#written = lines.filter((line) => line.command !== command);
    this.deliver(':s PONG s :alive');
    return lines.filter((line) => line.command === command);
  }

  showLatest(lines) {
    this.answer(this.take('CHATHISTORY')[0], 'chathistory #c', lines);
  }

  /** Responds to the next UNREAD request, and returns the local read markers in the request. */
  count(counts) {
    const [{ tags }] = this.take('UNREAD');
    const lines = [`UNREAD #c ${msOf(1)} ${msOf(3_000)} ${counts}`, 'UNREADEND'].map((each) => `@batch=u :s ${each}`);
    this.deliver(`@label=${tags.label} :s BATCH +u labeled-response`, ...lines, ':s BATCH -u');
    return tags['chatroom.dev/read'] ?? '';
  }

  reject(command, code) {
    const [{ tags }] = this.take(command);
    this.deliver(`@label=${tags.label} :s FAIL ${command} ${code} :Busy`);
  }

  markers() {
    return this.take('MARKREAD').map(({ params }) => params[1]);
  }
}

const READ_TO_THE_END = [`timestamp=${timeOf(3_000)}`];

for (const [problem, respond] of [
  ['is partial', (page) => page.count(PARTIAL)],
  ['fails', (page) => page.reject('UNREAD', 'TEMPORARILY_UNAVAILABLE')],
]) {
  test(`a mention before a storm is found if the first count ${problem}`, () => {
    const page = new Visit();
    page.showLatest(STORM);
    respond(page);
    assert.deepEqual(page.markers(), []);
    assert.equal(page.count(COMPLETE), '');
    assert.deepEqual(page.buffer('#c').mentionIds, ['0.0-2']);
    assert.deepEqual([page.markers(), page.take('UNREAD')], [READ_TO_THE_END, []]);
  });
}

test('the read marker is sent if the count stays partial', () => {
  const page = new Visit();
  page.showLatest(STORM);
  page.count(PARTIAL);
  page.count(PARTIAL);
  assert.deepEqual([page.markers(), page.take('UNREAD')], [READ_TO_THE_END, []]);
});

test('the read marker is sent if the count keeps failing', () => {
  const page = new Visit();
  page.showLatest(STORM);
  for (let attempt = 0; attempt < 4; attempt += 1) page.reject('UNREAD', 'TEMPORARILY_UNAVAILABLE');
  assert.deepEqual(page.markers(), READ_TO_THE_END);
});

test('a page of history that reaches the read marker replaces the count', () => {
  const page = new Visit();
  page.showLatest([...alerts(1, 1), said(2, 'bob', 'ann: look'), ...alerts(3, 48)]);
  assert.deepEqual([page.buffer('#c').mentionIds, page.markers()], [['0.0-2'], [`timestamp=${timeOf(50)}`]]);
});

test('a conversation that is left before its count is complete shows the mention in the list', () => {
  const page = new Visit();
  page.showLatest(STORM);
  page.count(PARTIAL);
  page.chat.select('*');
  page.count(COMPLETE);
  assert.deepEqual([page.buffer('#c').mentions, page.markers()], [1, []]);
});

test('a reload before the count is complete counts from the same read marker', () => {
  const first = new Visit();
  first.showLatest(STORM);
  first.count(PARTIAL);
  const page = new Visit(first.closeTab());
  assert.doesNotMatch(page.count(COMPLETE), new RegExp(String(msOf(3_000))));
  assert.deepEqual(page.buffer('#c').mentionIds, ['0.0-2']);
});

test('messages that a resume replays at load do not advance the stored read marker', () => {
  const page = new FakePage(new FakeChannel({ caps: CAPS, history: alerts(1, 1) }).closeTab());
  const { readTimes } = page.store.record;
  page.chat.resumeSession();
  page.chat.session.dispatch({ type: 'line', message: parseLine(STORM[0]), now: 0, replay: true });
  assert.deepEqual(page.store.record.readTimes, readTimes);
});

test('a mention is pointed to after a reload, until it has been on the screen', () => {
  const first = new Visit();
  first.showLatest(STORM);
  first.count(COMPLETE);
  const second = new Visit(first.closeTab());
  second.chat.setVisible(false);
  second.count('0 0 0 complete');
  assert.deepEqual(second.buffer('#c').mentionIds, ['0.0-2']);
  second.chat.session.dispatch({ type: 'mentionsSeen', msgids: ['0.0-2'] });
  assert.deepEqual(new Visit(second.closeTab()).buffer('#c').mentionIds, []);
});

test('the messages are requested again after a temporary failure', () => {
  const page = new Visit();
  page.reject('CHATHISTORY', 'TRY_AGAIN');
  page.reject('CHATHISTORY', 'TRY_AGAIN');
  page.showLatest(STORM);
  assert.equal(page.texts('#c').filter((text) => text === 'alert').length, STORM.length);
  assert.deepEqual(page.take('CHATHISTORY'), []);
});
