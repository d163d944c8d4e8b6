// Scrolls back through a history that is longer than one response of the server.

import assert from 'node:assert/strict';

import { until } from '../wait.mjs';

export const name = 'history';
export const title = 'scrolling back loads the whole history and keeps the scroll position';

const CHANNEL = '#history';
/** With this many lines each, the speakers stay below the server's rate limit. */
const SPEAKERS = 9;
const LINES_EACH = 15;
/** In pixels; more than the height of the log. */
const UP = -5_000;

export async function play(world) {
  const witness = await world.guest('witness', CHANNEL);
  const said = [];
  for (let s = 1; s <= SPEAKERS; s += 1) {
    const speaker = await world.guest(`speaker${s}`, CHANNEL);
    for (let n = 0; n < LINES_EACH; n += 1) {
      said.push(`message ${said.length + 1}`);
      speaker.send(`PRIVMSG ${CHANNEL} :${said.at(-1)}`);
    }
    await witness.hears(new RegExp(`:${said.at(-1)}$`));
  }
  const anna = await world.joined('anna', CHANNEL);
  await anna.sees(said.at(-1));
  const first = await anna.texts();
  assert.deepEqual(first, said.slice(-first.length), 'the latest messages are loaded first');
  assert.ok(first.length < said.length, 'the first response does not contain the whole history');

  // While the node is paused nothing is loaded, so the scroll position cannot change.
  await world.node.halt();
  await anna.page.wheel('#log', UP);
  await anna.page.until('the page shows that it loads older messages', () =>
    document.getElementById('older').textContent.includes('Loading'),
  );
  await until('the log is scrolled to the top', async () => {
    await anna.page.wheel('#log', UP);
    return anna.page.ask(() => document.getElementById('log').scrollTop === 0);
  });
  const before = await anna.page.ask(topMessage);
  world.node.go();
  await until('older messages are loaded', async () => (await anna.texts()).length > first.length);
  const after = await anna.page.ask(offsetOf, before.text);
  assert.ok(
    Math.abs(after - before.offset) <= 2,
    `“${before.text}” stays in place: ${before.offset} px, then ${after} px`,
  );
  await world.picture(anna, 'scrolled');

  await until('the beginning of the history is reached', async () => {
    await anna.page.wheel('#log', UP);
    return anna.page.ask(() => document.getElementById('older').textContent.includes('beginning'));
  });
  assert.deepEqual(await anna.texts(), said, 'every message is shown once, in order');
  await world.picture(anna, 'beginning');

  witness.send(`PRIVMSG ${CHANNEL} :and one more`);
  await anna.sees('and one more');
  await anna.page.until(
    'the new message is announced',
    () => document.getElementById('to-bottom-text').textContent === '1 new message',
  );
  await anna.page.click('#to-bottom');
  await anna.page.until('the end is shown', () => {
    const log = document.getElementById('log');
    return log.scrollHeight - log.scrollTop - log.clientHeight < 2 && document.getElementById('to-bottom').hidden;
  });
}

/** Runs in the page: the first message whose top is visible, and its position. */
function topMessage() {
  const top = document.getElementById('log').getBoundingClientRect().top;
  const row = [...document.querySelectorAll('.row.message')].find((each) => each.getBoundingClientRect().top >= top);
  return { text: row.querySelector('.text').textContent, offset: row.getBoundingClientRect().top };
}

/** Runs in the page: the position of the message with this text. */
function offsetOf(text) {
  const row = [...document.querySelectorAll('.row.message')].find(
    (each) => each.querySelector('.text').textContent === text,
  );
  return row.getBoundingClientRect().top;
}
