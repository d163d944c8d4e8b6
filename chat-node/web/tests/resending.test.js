import assert from 'node:assert/strict';
import { test } from 'node:test';

import { FakeChannel, corrected, said } from './fake-channel.js';
import { NEWER_CAPS } from './fake-page.js';

/** Returns a page that sent a correction and lost its session before the echo arrived. */
function afterLostEcho(text, caps = NEWER_CAPS) {
  const page = new FakeChannel({ history: [said(1, 'ann', 'secret')] });
  page.chat.messages.correct(page.shown[0], text);
  page.moreCaps = caps;
  page.reconnect();
  page.welcome();
  page.deliver(':ann!u@h JOIN #c');
  return page;
}

test('a correction that history confirms deletes the earlier version, and is not offered again', () => {
  const page = afterLostEcho('public');
  const [request] = page.sent('CHATHISTORY').filter(({ params }) => params[1] === '#c');
  page.answer(request, 'chathistory #c', [said(1, 'ann', 'secret'), corrected(2, 'ann', 'public', 1)]);
  assert.deepEqual(page.sent('REDACT')[0]?.params, ['#c', '0.0-1']);
  assert.deepEqual([page.shownTexts, page.store.record.outbox], [['public (edited)'], []]);
});

test('neither another author nor another text confirms a correction', () => {
  const page = afterLostEcho('public');
  page.serveHistory([said(1, 'ann', 'secret'), corrected(2, 'eve', 'public', 1), corrected(3, 'ann', 'other', 1)]);
  assert.deepEqual([page.store.record.redactions, page.store.record.outbox[0].state], [[], 'unsure']);
});

test('a text that cannot be sent again stays', () => {
  const page = afterLostEcho('two\nlines', 'account-tag draft/message-redaction');
  page.chat.resend(1);
  assert.match(page.errors.at(-1), /must fit into one message/);
  assert.deepEqual(page.shownTexts, ['two\nlines (edited)']);
});
