// Tests that pasted text is sent as one message, and is received and copied unchanged.

import assert from 'node:assert/strict';

import { becomes, hasDraft, hasMessages, pasteUntil, reads, rowOf, useMenu } from '../messages.mjs';

export const name = 'long-messages';
export const title = 'pasted text arrives, folds and copies as it was written, within the limits';

const CHANNEL = '#paste';
const LINK = `https://example.org/${'x'.repeat(609)}`;
const PASTE = [
  '// a comment',
  '/usr/bin/env `inline`',
  '',
  '    indented, with spaces at the end  ',
  '\t:a tab',
  LINK,
  '```rust',
  ...Array.from({ length: 30 }, (_, n) => `  at frame_${n} (ü.rs)`),
  '```',
].join('\n');

export async function play(world) {
  const anna = await world.joined('anna', CHANNEL);
  const bert = await world.joined('bert', CHANNEL);
  await sendPasted(anna, PASTE);
  await hasMessages(bert, PASTE);
  await bert.page.reload();
  await hasMessages(bert, PASTE);
  await becomes(bert, 'the link', LINK, () => document.querySelector('.text a').href);
  const isCut = () => document.querySelector('.text').scrollHeight > document.querySelector('.text').clientHeight;
  assert.equal(await bert.page.ask(isCut), true);
  await world.picture(bert, 'folded');
  await bert.page.click('.fold');
  assert.equal(await bert.page.ask(isCut), false);

  await bert.page.ask((row) => getSelection().selectAllChildren(document.querySelector(row)), await rowOf(bert, '//'));
  await bert.page.press('c');
  await pastes(bert, PASTE);
  await anna.say('a `short` one');
  await useMenu(bert, 'a `short`', 'copy');
  await pastes(bert, 'a `short` one');

  const lines = (count, width) => Array.from({ length: count }, (_, n) => `${n}`.padEnd(width, '.')).join('\n');
  await sendPasted(anna, lines(201, 3));
  await anna.isTold('Nothing was sent. This text is too long: 201 lines, the limit is 200.');
  await hasDraft(anna, lines(201, 3));
  // Sending several messages of the maximum size in a row must not trigger the server's flood protection.
  for (const width of [80, 79, 78]) await sendPasted(anna, lines(200, width));
  await hasMessages(bert, PASTE, 'a `short` one', lines(200, 80), lines(200, 79), lines(200, 78));
  await anna.allAcknowledged();
  await reads(anna, '.trouble');
}

/** Sends text by pasting it from the clipboard. Typing it would fire an event for each line. */
async function sendPasted(person, text) {
  await person.page.click('#say');
  await person.page.ask((value) => void (document.getElementById('say').value = value), text);
  await person.page.press('a');
  await person.page.press('c');
  await pastes(person, text);
  await person.page.press('Enter');
}

function pastes(person, text) {
  return pasteUntil(person, JSON.stringify(text), (draft) => draft === text);
}
