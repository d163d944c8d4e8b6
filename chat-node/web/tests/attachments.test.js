import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';

import { Attachments } from '../attachments/attachments.js';
import { explainUploadError } from '../attachments/file-requests.js';
import { pastedFiles, splitLongDraft } from '../attachments/pasting.js';
import { FakeChannel } from './fake-channel.js';

const COMMENT = { kind: 'privmsg', text: 'look' };
const file = (name, size = 10) => ({ name, size });
const photo = (copy) => ({ ...file('original.jpg', 1_000), type: 'image/jpeg', copy });

class Fixture extends FakeChannel {
  uploads = [];
  problems = [];
  now = 0;
  attachments = new Attachments(this.chat, {
    upload: ({ name }, options) => new Promise((resolve, reject) => this.uploads.push({ ...options, name, resolve, reject })),
    copyForSharing: async ({ copy }) => copy,
    now: () => this.now,
    onChange() {},
    onSent() {},
    onProblem: (text) => this.problems.push(text),
  });

  constructor(...files) {
    super();
    this.deliver(':s 005 ann soju.im/FILEHOST=https://h/files chatroom.dev/MAXFILESIZE=1024 :are supported');
    this.attachments.add(files);
  }

  async finish(index) {
    this.uploads[index].resolve(`url${index}`);
  }

  messages() {
    return this.sent('PRIVMSG').map(({ params }) => params.join(' '));
  }
}

test('a finished upload is not posted until the user sends it', async () => {
  const page = new Fixture(file('a'));
  await page.finish(0);
  assert.equal(page.uploads[0].token, 'T1');
  assert.deepEqual(page.messages(), []);
  page.attachments.queue({ kind: 'action', text: 'points' });
  assert.deepEqual(page.messages(), ['#c \x01ACTION points url0\x01']);
  assert.deepEqual(page.attachments.current, []);
});

test('a queued message goes to its own conversation, with its files in order', async () => {
  const page = new Fixture(file('a'), file('b'));
  page.attachments.queue(COMMENT);
  page.chat.openDirect('bob');
  assert.deepEqual(page.attachments.current, []);
  await page.finish(1);
  await page.finish(0);
  assert.deepEqual(page.messages(), ['#c look', '#c url0', '#c url1']);
});

test('a queued direct message follows a nick change', async () => {
  const page = new Fixture();
  page.chat.openDirect('eve');
  page.attachments.add([file('a')]);
  page.attachments.queue(COMMENT);
  page.deliver(':eve!u@h NICK eva');
  await page.finish(0);
  assert.deepEqual(page.messages(), ['eva look', 'eva url0']);
});

test('cancelling an upload starts the next one, and sends nothing', async () => {
  const page = new Fixture(...[...'abcd'].map((name) => file(name)));
  assert.equal(page.uploads.length, 3);
  page.attachments.queue(COMMENT);
  page.attachments.remove(page.attachments.current[0]);
  assert.equal(page.uploads[0].signal.aborted, true);
  assert.match(page.problems.join(), /has changed, so it was not sent/);
  for (const index of [1, 2, 3]) await page.finish(index);
  assert.deepEqual(page.messages(), []);
});

test('a failed upload is reported, and a retry does not send the message', async () => {
  const page = new Fixture(file('a'));
  page.attachments.queue(COMMENT);
  await page.uploads[0].reject(new Error('No space.'));
  assert.match(page.problems.join(), /message to #c was not sent/);
  page.attachments.retry(page.attachments.current[0]);
  await page.finish(1);
  assert.deepEqual(page.messages(), []);
});

test('an upload that the server may have deleted is repeated, or rejected after a reload', async () => {
  const page = new Fixture(file('a'));
  await page.finish(0);
  const stored = page.attachments.toStored();
  page.now = 4 * 3_600_000;
  page.attachments.queue(COMMENT);
  await page.finish(1);
  assert.deepEqual(page.messages(), ['#c look', '#c url1']);
  page.attachments.reset(stored);
  page.attachments.queue(COMMENT);
  assert.match(page.attachments.current[0].problem, /expired/);
  assert.deepEqual(page.messages(), []);
});

test('a message whose file was deleted while it waited is sent with a new upload, but only once', async () => {
  const page = new Fixture(file('a'));
  await page.finish(0);
  page.attachments.queue({ kind: 'action', text: 'points' });
  const reject = async () => {
    const [{ tags, params }] = page.sent('PRIVMSG');
    page.deliver(`@label=${tags.label} :s FAIL PRIVMSG FILE_DELETED * ab :deleted`);
    await setImmediate();
    return params[1];
  };
  await reject();
  assert.deepEqual(page.shown.map(({ state }) => state), ['waiting']);
  await page.finish(1);
  await setImmediate();
  assert.match(await reject(), /points url1/);
  assert.equal(page.uploads.length, 2);
  assert.deepEqual(page.shown.map(({ state }) => state), ['failed']);
  assert.match(page.shown[0].reason, /deleted its file/);
});

test('the original of a photo is uploaded only after the user has chosen it', async () => {
  const page = new Fixture(photo(file('copy.jpg')));
  page.attachments.queue(COMMENT);
  await setImmediate();
  assert.deepEqual(page.uploads.map(({ name }) => name), ['copy.jpg']);
  page.attachments.chooseOriginal(page.attachments.current[0], true);
  assert.equal(page.uploads[1].name, 'original.jpg');
  await page.finish(1);
  assert.deepEqual(page.messages(), []);

  // The choice is withdrawn, and a cancelled upload finishes late.
  page.attachments.chooseOriginal(page.attachments.current[0], false);
  page.attachments.queue(COMMENT);
  await page.finish(0);
  await page.finish(2);
  assert.deepEqual(page.messages(), ['#c look', '#c url2']);
});

test('the size limit applies to the copy of a photo, and a photo without a copy waits for a choice', async () => {
  const page = new Fixture({ ...photo(file('copy.jpg')), size: 4_096 }, photo(null));
  await setImmediate();
  assert.deepEqual(page.uploads.map(({ name }) => name), ['copy.jpg']);
  const [large, undecodable] = page.attachments.current;
  assert.match(undecodable.problem, /cannot remove the location/);
  page.attachments.retry(undecodable);
  page.attachments.chooseOriginal(large, true);
  assert.match(large.problem, /too large/);
  assert.equal(page.uploads.length, 1);
  page.attachments.chooseOriginal(undecodable, true);
  assert.equal(page.uploads[1].name, 'original.jpg');
});

test('files that cannot be shared are not uploaded', () => {
  const page = new Fixture(file('a', 2048), file('b', 0));
  const problems = page.attachments.current.map(({ problem }) => problem);
  assert.deepEqual(problems, ['The file is too large: 2 KiB, the limit is 1 KiB.', 'The file is empty.']);
  assert.match(page.attachments.add(Array(9).fill(file('c'))), /at most 10/);
  page.chat.openDirect('NickServ');
  assert.match(page.attachments.add([file('c')]), /Open a channel/);
  page.reconnect();
  page.welcome();
  assert.match(page.attachments.add([file('c')]), /turned off/);
  assert.deepEqual(page.uploads, []);
});

test('the server’s explanation is shown, but a proxy’s HTML is not', () => {
  assert.equal(explainUploadError(507, 'text/plain; charset=utf-8', 'No space.\n'), 'No space.');
  assert.match(explainUploadError(413, 'text/html', '<html>'), /too large.*proxy/);
  assert.match(explainUploadError(502, 'text/html', '<html>'), /502/);
});

test('a paste with text stays text, unless the text only identifies the file', () => {
  const attaches = (text, html = '') =>
    pastedFiles({ files: [file('a b.png')], getData: (type) => (type === 'text/html' ? html : text) }).length > 0;
  assert.equal(attaches('1\t2\n', '<table></table>'), false);
  assert.equal(attaches(''), true);
  assert.equal(attaches('file:///home/ann/a%20b.png\r\n'), true);
  assert.equal(attaches('https://h/x', '<meta charset="utf-8"><img src="https://h/x">'), true);
});

test('the text around a long paste remains as its comment', () => {
  const split = (draft, paste) => splitLongDraft(draft, paste, (text) => text.length > 6);
  assert.deepEqual(split('log: one\ntwo', 'one\r\n\x1b[31mtwo'), { content: 'one\ntwo', comment: 'log:' });
  assert.deepEqual(split('log: one\nedited', 'one\ntwo'), { content: 'log: one\nedited', comment: '' });
});

test('an image that is too large to process says so', async () => {
  const page = new Fixture({ ...photo(null), size: 2 ** 31 });
  await setImmediate();
  assert.match(page.attachments.current[0].problem, /too large to remove its location/);
});
