import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';

import { parseLine } from '../irc.js';
import { conversationOrder } from '../state.js';
import { FakePage } from './fake-page.js';

const JOINED_AT = '2027-03-01T10:00:00.000Z';
const ARCHIVED = [':ann!a@h PART #inc :Archived by bea', ':s NOTE PART CHANNEL_ARCHIVED #inc :bea has archived #inc.'];

function inChannels(...names) {
  const page = new FakePage();
  page.signIn({}, names.join(','));
  page.deliver(...names.map((name) => `:ann!a@h JOIN ${name}`));
  page.sent('JOIN');
  return page;
}

/** Responds to the page's ARCHIVES request. Without `permission`, the response is empty. */
async function describeArchive(page, permission) {
  const [{ tags }] = page.sent('ARCHIVES');
  const lines = permission ? [`@batch=b :s ARCHIVE #inc ${JOINED_AT} bea ${permission} :Database down`] : [];
  page.deliver(`@label=${tags.label} :s BATCH +b chatroom.dev/archives ${lines.length}`, ...lines, ':s BATCH -b');
  await setImmediate();
}

function refuseJoin(page) {
  const [{ tags }] = page.sent('JOIN');
  page.deliver(`${tags.label ? `@label=${tags.label} ` : ''}:s FAIL JOIN CHANNEL_ARCHIVED #inc :It is archived`);
}

test('an archived channel leaves the list, and is not joined in the next session', () => {
  const page = inChannels('#team', '#inc');
  page.deliver(...ARCHIVED);
  assert.deepEqual(conversationOrder(page.chat.state), ['*', '#team']);
  assert.deepEqual(page.store.record.channels, ['#team']);
});

test('a channel that is archived while it is open stays readable until the user leaves it', async () => {
  const page = inChannels('#inc', '#team');
  page.deliver('@msgid=1.0-5 :ann!a@h PRIVMSG #inc :resolved', ...ARCHIVED);
  const { tags } = page.server.socket.written.map(parseLine).findLast(({ command }) => command === 'CHATHISTORY');
  page.deliver(`@label=${tags.label} :s BATCH +h chathistory #inc`, '@batch=h;msgid=1.0-5 :ann!a@h PRIVMSG #inc :resolved', ':s BATCH -h');
  await describeArchive(page, 'reopen');
  assert.equal(page.chat.state.active, '#inc');
  assert.equal(page.buffer('#inc').archive.details.mayReopen, true);
  const message = page.buffer('#inc').items.find(({ text }) => text === 'resolved');
  assert.deepEqual(page.chat.messages.allowed(message), { answer: false, correct: false, delete: true });
  page.chat.select('#team');
  assert.equal(page.buffer('#inc'), undefined);
});

test('an unread mention in a channel that is archived is pointed out', () => {
  const page = inChannels('#team', '#inc');
  page.deliver('@msgid=1.0-5 :bea!b@h PRIVMSG #inc :ann: please write the report', ...ARCHIVED);
  assert.match(page.texts('#team').at(-1), /#inc was archived with unread messages for you/);
});

test('a draft in a channel that is archived is pointed out', () => {
  const page = inChannels('#team', '#inc');
  page.chat.drafts = { texts: [['#inc', 'half a report']] };
  page.deliver(...ARCHIVED);
  assert.match(page.texts('#team').at(-1), /#inc was archived with your unsent draft.*\/join #inc/);
});

/** Returns the page after a reload while the archived channel `#inc` was open. */
function reloadedInArchive() {
  const before = inChannels('#inc', '#team');
  before.deliver(...ARCHIVED);
  const page = new FakePage(before.closeTab());
  page.chat.resumeSession();
  page.welcome('#team');
  page.deliver(':ann!a@h JOIN #team');
  return page;
}

test('a reload returns to the open archived channel', () => {
  const page = reloadedInArchive();
  assert.equal(page.chat.state.active, '#inc');
  assert.ok(page.sent('CHATHISTORY').some(({ params }) => params[1] === '#inc'));
});

test('a reload does not return to an archived channel that has been deleted', async () => {
  const page = reloadedInArchive();
  await describeArchive(page);
  assert.equal(page.buffer('#inc'), undefined);
});

test('an unsent message keeps its archived channel in the list', () => {
  const page = inChannels('#inc', '#team');
  page.chat.submit('one more thing');
  page.chat.select('#team');
  page.deliver(...ARCHIVED);
  assert.deepEqual(conversationOrder(page.chat.state), ['*', '#inc', '#team']);
});

test('joining an archived channel opens it for reading, and reopening makes it writable', async () => {
  const page = inChannels('#team');
  page.chat.submit('/join #inc');
  refuseJoin(page);
  await describeArchive(page, 'read');
  assert.equal(page.chat.state.active, '#inc');
  assert.deepEqual(page.sent('CHATHISTORY').at(-1).params.slice(0, 2), ['LATEST', '#inc']);
  page.deliver(':s CHANNELS #inc');
  assert.deepEqual(page.joins(), ['#inc']);
  page.deliver(':ann!a@h JOIN #inc');
  assert.deepEqual(conversationOrder(page.chat.state), ['*', '#inc', '#team']);
});

test('the user is told if an archived channel is private', async () => {
  const page = inChannels('#team');
  page.chat.submit('/join #inc');
  refuseJoin(page);
  await describeArchive(page);
  assert.match(page.texts('#team').at(-1), /#inc is archived, and you may not read it/);
});

test('an automatic join of an archived channel does not open it', () => {
  const page = inChannels('#team');
  page.deliver(':s CHANNELS #inc');
  refuseJoin(page);
  assert.deepEqual(conversationOrder(page.chat.state), ['*', '#team']);
  assert.deepEqual(page.sent('ARCHIVES'), []);
});

test('a search result opens its archived channel', async () => {
  const page = inChannels('#team');
  page.chat.showMessage('#inc', '1.0-5');
  await describeArchive(page, 'read');
  assert.equal(page.chat.state.active, '#inc');
  assert.equal(page.buffer('#inc').topic, 'Database down');
  const requests = page.sent('CHATHISTORY').filter(({ params }) => params[1] === '#inc');
  assert.deepEqual(requests.map(({ params }) => params[0]), ['LATEST', 'AROUND'], 'the result does not wait for the latest messages');
});

test('an archived channel is loaded again if the connection was lost before its messages arrived', async () => {
  const page = inChannels('#team');
  page.chat.submit('/join #inc');
  refuseJoin(page);
  await describeArchive(page, 'read');
  const historyRequests = () => page.sent('CHATHISTORY').filter(({ params }) => params[1] === '#inc');
  assert.equal(historyRequests().length, 1);
  page.reconnect();
  page.welcome();
  assert.equal(historyRequests().length, 1);
});

test('every member may set the topic of a channel that this page has created', () => {
  const page = inChannels('#team');
  page.chat.join(['#new', '#old']);
  const createdAt = { '#new': Date.parse(JOINED_AT), '#old': 1, '#from-irc': Date.parse(JOINED_AT) };
  for (const [name, time] of Object.entries(createdAt)) {
    page.deliver(`@time=${JOINED_AT} :ann!a@h JOIN ${name}`, `:s CHANNELINFO ${name} kept 604800 10000 ${time}`);
  }
  assert.deepEqual(page.sent('MODE').map(({ params }) => params), [['#new', '-t']]);
});

test('a search result in an archive that the user can no longer read does not advise joining', async () => {
  const page = inChannels('#team');
  page.chat.showMessage('#inc', '1.0-5');
  await describeArchive(page);
  assert.match(page.texts('#team').at(-1), /only its members can read it\. Ask one of them/);
});
