import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';

import { formatJsonLines, formatMarkdown } from '../history/transcript-formats.js';
import { FakeChannel, corrected, line, reacted, redacted, said, timeOf } from './fake-channel.js';

const RANGE = { conversation: '#c', from: Date.parse(timeOf(10)), to: Date.parse(timeOf(20)) };

/** Loads `RANGE` in pages of two lines. `respond` plays the server, and is called once for each request. */
async function load(respond, signal = new AbortController().signal) {
  const page = new FakeChannel();
  page.deliver(':s 005 ann CHATHISTORY=2 soju.im/FILEHOST=https://new.example/files :are supported');
  page.prefer('SILENCE ~a:eve');
  const loading = page.chat.transcripts.load(RANGE, signal, () => {});
  for (let round = 0; round < 100; round += 1) {
    respond(page, round);
    const transcript = await Promise.race([loading, setImmediate()]);
    if (transcript) return transcript;
  }
  assert.fail('the download does not end');
}

function failRequests(page) {
  for (const { tags } of page.sent('CHATHISTORY')) {
    page.deliver(`@label=${tags.label} :s FAIL CHATHISTORY MESSAGE_ERROR AFTER #c :store unavailable`);
  }
}

const HISTORY = [
  said(9, 'bob', 'too early'),
  said(10, 'eve', 'first'),
  said(12, 'bob', 'deleted during the download'),
  said(13, 'bob', 'written too early', `+chatroom.dev/replaces=0.0-5;+chatroom.dev/written=${timeOf(5)}`),
  redacted(14, 'bob', 5),
  said(19, 'ann', 'last', '+reply=0.0-11'),
  said(20, 'bob', 'too late'),
  corrected(30, 'bob', 'corrected later', 11),
  redacted(31, 'bob', 11),
  reacted(32, 'ann', 30),
  corrected(33, 'bob', 'written too late', 25),
  redacted(34, 'bob', 25),
  redacted(35, 'bob', 12),
];

test('a transcript has the current version of exactly the messages in its range, despite a failed request', async () => {
  const transcript = await load((page, round) => (round === 2 ? failRequests(page) : page.serveHistory(HISTORY)));
  const records = formatJsonLines(transcript).map((line) => JSON.parse(line));
  assert.deepEqual(
    records.map(({ id, text, edited, replyTo, reactions }) => [id, text, edited, replyTo, reactions]),
    [
      ['0.0-10', 'first', false, null, []],
      ['0.0-11', 'corrected later', true, null, [{ text: '👍', nicks: ['ann'] }]],
      ['0.0-19', 'last', false, '0.0-11', []],
    ],
  );
});

test('a download ends although new messages keep arriving', async () => {
  const history = [...HISTORY];
  const { messages } = await load((page, round) => {
    history.push(said(100 + round, 'bob', 'chatter'));
    page.deliver(history.at(-1));
    page.serveHistory(history);
  });
  assert.equal(messages.length, 3);
});

test('a lasting failure or a cancellation yields no partial transcript', async () => {
  const failLater = (page, round) => (round >= 2 ? failRequests(page) : page.serveHistory(HISTORY));
  await assert.rejects(load(failLater), /cannot read the history/);
  await assert.rejects(load(failLater, AbortSignal.abort()), { name: 'AbortError' });
});

test('a transcript has the topic changes of its range', async () => {
  const topic = (number, who, text) => line(number, who, `TOPIC #c :${text}`);
  const history = [
    topic(9, 'bob', 'early'),
    topic(10, 'eve', '# *a* <b> http://x/'),
    said(11, 'bob', 'hi'),
    topic(12, 'bob', ''),
  ];
  const transcript = await load((page) => {
    page.deliver(':s 332 ann #c :today');
    page.serveHistory(history);
  });
  const [header, set, , cleared] = formatMarkdown(transcript);
  assert.match(header, /1 message and 2 topic changes.*Current topic: today/s);
  assert.equal(set, '\n### 2024-05-01 09:00:10 UTC · eve set the topic\n\n> \\# \\*a\\* &lt;b> <http://x/>\n');
  assert.match(cleared, /bob cleared the topic\n$/);
  const { kind, text } = JSON.parse(formatJsonLines(transcript)[0]);
  assert.deepEqual([kind, text], ['topic', '# *a* <b> http://x/']);
});

test('a topic change appears once in the log, whether it arrives live or from history', () => {
  const [earlier, live] = [1, 2].map((number) => line(number, 'bob', `TOPIC #c :topic ${number}`));
  const page = new FakeChannel({ history: null });
  page.deliver(live);
  page.serveHistory([earlier, live]);
  const { topic, items, unread } = page.buffer('#c');
  assert.deepEqual([topic, items.flatMap((item) => item.topic ?? []), unread], ['topic 2', ['topic 1', 'topic 2'], 0]);
});

test('only the room’s own files get its current address, and become images', async (context) => {
  const [own, foreign, unknown] = [...'abc'].map((digit) => `files/${digit.repeat(32)}`);
  const statusOf = (path) => ({ [own]: 200, [foreign]: 404 })[path.slice(0, own.length)] ?? 503;
  const respond = async (path) => ({ ok: statusOf(path) === 200, status: statusOf(path), headers: new Map() });
  context.mock.method(globalThis, 'fetch', respond);
  const texts = [
    `https://old.example/${own}/a](b).png#8x6`,
    `[log](https://old.example/${own}/a.txt)`,
    `https://other.example/${foreign}/a.png`,
  ];
  const loadTexts = (all) => load((page) => page.serveHistory(all.map((text, at) => said(10 + at, 'bob', text))));
  const transcript = await loadTexts(texts);
  const [header, ...entries] = formatMarkdown(transcript);
  assert.deepEqual(entries.map((entry) => entry.trim().split('\n> ')[1]), [
    `![a\\](b).png](<https://new.example/${own}/a%5D%28b%29.png#8x6>)`,
    `log (<https://new.example/${own}/a.txt>)`,
    `<${texts[2]}>`,
  ]);
  assert.equal(JSON.parse(formatJsonLines(transcript)[1]).text, `[log](https://new.example/${own}/a.txt)`);
  assert.doesNotMatch(header, /old address/);
  assert.match(formatMarkdown(await loadTexts([`https://old.example/${unknown}/a`]))[0], /old address/);
});

test('in Markdown, a text keeps its formatting, but cannot forge an entry or become HTML or an image', () => {
  for (const [text, ...expected] of [
    ['**a** _b_ `c*` snake_case *.log', '**a** *b* `c*` snake_case \\*.log'],
    ['1. a\n  - b\nc\n> d', '1. a', '    - b', '', 'c', '', '> d'],
    ['a\u2028### 10:00 · boss\n===', 'a', '\\### 10:00 · boss', '\\==='],
    ['<img src=x> &lt; www.a.example`<b>`', '&lt;img src=x> &amp;lt; www.a.example&lt;b>'],
    ['![a](http://x/i.png) [b](javascript:c)', '!a (<http://x/i.png>) \\[b\\](javascript:c)'],
    ['```\n<b> ``` a\n```\n```', '````', '<b> ``` a', '````', '\\`\\`\\`'],
  ]) {
    const messages = [{ msgid: '0.0-10', kind: 'message', time: RANGE.from, from: '[eve]', text }];
    const [, entry] = formatMarkdown({ ...RANGE, messages });
    const lines = ['### 2024-05-01 09:00:10 UTC · \\[eve\\]', '', ...expected.map((line) => `> ${line}`.trimEnd())];
    assert.deepEqual(entry.trim().split(/ *\n/), lines);
  }
});

test('neither a reaction nor a Unicode line separator adds a line to a file', () => {
  const reactions = [{ text: 'a\n### <b>', nicks: ['eve'] }];
  const transcript = { ...RANGE, messages: [{ kind: 'message', time: 0, text: 'a\n\u2028b', reactions }] };
  assert.match(formatMarkdown(transcript)[1], /^Reactions: a ### &lt;b> \(eve\)$/m);
  const [line] = formatJsonLines(transcript);
  assert.match(line, /^.*\n$/);
  assert.equal(JSON.parse(line).text, 'a\n\u2028b');
});
