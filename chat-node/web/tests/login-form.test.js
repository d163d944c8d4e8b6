// Tests which channels of the login form are joined.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { containsPassword } from '../channels/channel-names.js';
import { FakePage } from './fake-page.js';

function submit(page, channels) {
  page.chat.startSession({ nick: 'ann', password: '', channels, stays: true });
}

function rejectNick(page) {
  page.server.socket.accept();
  page.deliver(':s CAP * LS :', ':s 433 * ann :This nick belongs to an account');
  assert.equal(page.logins.length, 1);
}

test('the channels of a rejected sign-in are neither stored nor joined later', () => {
  const page = new FakePage();
  submit(page, ['#hunter22', '#team']);
  rejectNick(page);
  assert.doesNotMatch(page.closeTab().getItem('chatroom.session'), /hunter22/);
  page.signIn({ channels: ['#team'] });
  assert.deepEqual(page.joins(), ['#team']);
});

test('a form that is corrected while the server is unreachable joins only its latest channels', () => {
  const page = new FakePage();
  submit(page, ['#tpyo']);
  page.signIn({ channels: ['#typo'] });
  assert.deepEqual(page.joins(), ['#typo']);
});

test('an empty field does not join the channels of an attempt before a reload', () => {
  const first = new FakePage();
  submit(first, ['#hunter22']);
  const second = new FakePage(first.device);
  second.store.update(first.store.record);
  second.signIn({ channels: [] });
  assert.deepEqual(second.joins(), []);
});

test('a failed attempt to sign in again keeps the channels that the user was in', () => {
  const page = new FakePage();
  page.signIn({ channels: ['#team'] });
  page.deliver(':ann!a@h JOIN #team');
  submit(page, ['#team', '#tpyo']);
  page.signIn({ channels: [] });
  assert.deepEqual(page.joins(), ['#team']);
});

test('a password is recognized in the channels, however the form would rewrite it', () => {
  const revealing = [['correct horse', 'correct horse'], ['#lobbyHunter222', 'hunter222'], ['#a, x,#y z', 'x,#y z'], ['#a, pin', 'pin']];
  for (const [text, password] of revealing) assert.ok(containsPassword(text, password), text);
  const harmless = [['#lobby', ''], ['', ''], ['#shipping', 'pin'], ['#team', 'team-password']];
  for (const [text, password] of harmless) assert.ok(!containsPassword(text, password), text);
});
