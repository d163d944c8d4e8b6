// Runs the cases of notification-cases.json. The messages pass through the whole client as IRC lines.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';

import { findMentions } from '../notifications/mentions.js';
import { isHighlighted } from '../unread/unread.js';
import { FakeChannel, line, timeOf } from './fake-channel.js';
import { watchNotifications } from './fake-notifications.js';

const { defaults, texts, messages } = JSON.parse(fs.readFileSync(new URL('notification-cases.json', import.meta.url)));

const trueKeys = (results) => Object.keys(results).filter((key) => results[key]);

for (const { text, names = defaults.text.names, mentions } of texts) {
  test(`mentions in ${JSON.stringify(text)}`, () => assert.deepEqual(trueKeys(findMentions(text, names)), mentions));
}

for (const message of messages) {
  test(message.name, () => assert.deepEqual(trueKeys(receive({ ...defaults.message, ...message })), message.expect));
}

// Quadratic matching would exceed the time limit of a test.
test('a mention is found after 500 kB of repeated punctuation', () => {
  for (const unit of ['a', 'a.', '-', '_', ' _a', 'a_', '@', 'a@', ']']) {
    assert.ok(findMentions(`${unit.repeat(500_000 / unit.length)} @ann`, ['ann']).name, unit);
  }
});

/** Delivers the message of a case to a page in the background, and returns what the page shows. */
function receive({ conversation, level, kind, recipient, author, ignored, replyTo, readVersions, versions }) {
  const page = new FakeChannel();
  const key = conversation === 'channel' ? '#c' : author.nick;
  const target = conversation === 'channel' ? '#c' : recipient.nick;
  if (conversation === 'direct') page.chat.openDirect(key);
  page.chat.setVisible(false);
  page.deliver(`:ann!u@h NICK ${recipient.nick}`);
  const levelPreference = level === 'none' ? `MUTE ${key}` : `NOTIFY ${key} ${level}`;
  page.prefer(...[level && levelPreference, ignored && `SILENCE ~a:${author.account}`].filter(Boolean));
  if (replyTo) page.deliver(lineFrom(replyTo, 1, `PRIVMSG ${target} :question`));
  page.deliver(`:s MARKREAD ${key} timestamp=${timeOf(1)}`);

  const after = watchNotifications(page);
  const msgids = [];
  for (const [index, version] of versions.entries()) {
    const { text, noBroadcast, mentionsTag, recipientActive } = { ...defaults.version, ...version };
    const number = 10 * (index + 1);
    const command = {
      message: `PRIVMSG ${target} :${text}`,
      action: `PRIVMSG ${target} :\x01ACTION ${text}\x01`,
      notice: `NOTICE ${target} :${text}`,
      reaction: `TAGMSG ${target}`,
      invitation: `INVITE ${target} #other`,
    }[kind];
    const tags = [
      replyTo && '+reply=0.0-1',
      kind === 'reaction' && `+draft/react=${text}`,
      noBroadcast && '+chatroom.dev/no-broadcast',
      mentionsTag !== null && `chatroom.dev/mentions=${mentionsTag}`,
      index > 0 && `+chatroom.dev/replaces=${msgids}`,
    ];
    after(recipientActive ? ':s 305 ann :Back' : ':s 306 ann :Away', lineFrom(author, number, command, tags));
    if (index > 0) after(lineFrom(author, number + 1, `REDACT ${target} ${msgids.at(-1)}`));
    if (index < readVersions) after(`:s MARKREAD ${key} timestamp=${timeOf(number + 1)}`);
    msgids.push(`0.0-${number}`);
  }
  const [unread, forUser] = page.counts(key);
  return { unread, highlighted: page.shown.some(isHighlighted), forUser, notifies: after().length > 0 };
}

function lineFrom({ nick, account }, number, command, tags = []) {
  return line(number, `${nick}!u@h`, command, [account && `account=${account}`, ...tags].filter(Boolean).join(';'));
}
