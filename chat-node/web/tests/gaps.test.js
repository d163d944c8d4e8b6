import assert from 'node:assert/strict';
import { test } from 'node:test';

import { mergeHistory } from '../timeline.js';
import { FakeChannel, said } from './fake-channel.js';

const upTo = (last) => Array.from({ length: last }, (_, n) => said(n + 1, 'bob', `${n + 1}`));
const gaps = (page) => page.buffer('#c').items.filter(({ kind }) => kind === 'gap');

/** Returns a hidden page that had three messages when it lost its session. */
function afterSleep() {
  const page = new FakeChannel({ history: upTo(3) });
  page.chat.setVisible(false);
  page.reconnect();
  page.welcome();
  page.deliver(':ann!u@h JOIN #c');
  return page;
}

test('catching up closes the gap, and keeps what was before it', () => {
  const page = afterSleep();
  const before = page.shown[0];
  assert.equal(page.serveHistory(upTo(400)), 3);
  assert.deepEqual([gaps(page), page.shown.length, page.counts()], [[], 400, [397, 0]]);
  assert.equal(page.shown[0], before);
});

test('a gap that history cannot fill says so, and is not asked for again', () => {
  const page = afterSleep();
  assert.equal(page.serveHistory(upTo(400).slice(300)), 3);
  assert.deepEqual([gaps(page).map(({ final }) => final), page.shown.length], [[true], 103]);
});

test('a gap is filled from the first message after it', () => {
  const page = afterSleep();
  const [latest] = page.sent('CHATHISTORY').filter(({ params }) => params[1] === '#c');
  page.answer(latest, 'chathistory #c', upTo(100).slice(50));
  page.deliver(`@label=${page.sent('CHATHISTORY')[0].tags.label} :s FAIL CHATHISTORY MESSAGE_ERROR BEFORE #c :away`);
  page.chat.history.fillGap('#c', gaps(page)[0].key);
  const [request] = page.sent('CHATHISTORY');
  assert.deepEqual(request.params.slice(0, 3), ['BEFORE', '#c', 'msgid=0.0-51']);
  page.answer(request, 'chathistory #c', upTo(50));
  assert.deepEqual([gaps(page), page.shown.length], [[], 100]);
});

test('a message that overtakes the latest page does not move the gap before that page', () => {
  const items = (...numbers) => numbers.map((n) => ({ key: `${n}`, kind: 'message', msgid: `0.0-${n}`, time: n }));
  const merged = mergeHistory(items(1, 9), items(7, 8, 9), { latest: true });
  assert.deepEqual(
    merged.map(({ key }) => key),
    ['1', 'gap:7', '7', '8', '9'],
  );
});
