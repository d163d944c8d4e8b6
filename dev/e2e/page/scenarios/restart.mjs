// The chat node restarts while two users write: every message must appear once, in the same order
// on all pages.

import assert from 'node:assert/strict';

import { until } from '../wait.mjs';

const CHANNEL = '#restart';
/** Number of messages that each user writes. */
const LINES = 12;
/** The node is stopped once this many of anna's messages are stored. */
const STORED_FIRST = 3;

/** A graceful stop: the node notifies its clients and saves its state. */
export const stopped = {
  name: 'restart-sigterm',
  title: 'SIGTERM and restart while sending: every message appears once, in the same order everywhere',
  play: (world) => restart(world, 'SIGTERM', { code: 0, signal: null }),
};

/** A crash without warning. */
export const killed = {
  name: 'restart-sigkill',
  title: 'SIGKILL and restart while sending: every message appears once, in the same order everywhere',
  play: (world) => restart(world, 'SIGKILL', { code: null, signal: 'SIGKILL' }),
};

async function restart(world, signal, end) {
  const people = [await world.joined('anna', CHANNEL), await world.joined('bert', CHANNEL, { dark: true })];
  const [anna, bert] = people;
  await anna.hasPeople(2);
  const write = async (person, from, to) => {
    for (let n = from; n <= to; n += 1) await person.say(`${person.nick} ${n}`);
  };
  const writing = Promise.all(people.map((person) => write(person, 1, LINES)));
  const stored = async () => (await anna.messages()).filter(({ state }) => state === 'acknowledged').length;
  await Promise.race([until('the first messages are stored', async () => (await stored()) >= STORED_FIRST), writing]);
  const ended = await world.outage(signal);
  assert.deepEqual(ended, end, `exit status of the node after ${signal}`);
  await writing;
  for (const person of people) {
    await person.offline();
    await person.say(`${person.nick} offline`);
    await person.message(`${person.nick} offline`, 'pending', 'Sending');
  }
  for (const { page, nick } of people) {
    await page.until(
      `${nick}’s page shows that the connection is lost`,
      () =>
        !document.getElementById('banner').hidden &&
        /connection is lost|Connecting/.test(document.getElementById('banner-text').textContent),
    );
  }
  await world.pictureAll('outage');

  await world.node.start();
  for (const person of people) await person.online();
  const written = people.flatMap(({ nick }) => [
    ...Array.from({ length: LINES }, (_, n) => `${nick} ${n + 1}`),
    `${nick} offline`,
  ]);
  for (const person of people) {
    for (const text of written) await person.sees(text);
    await person.allAcknowledged();
  }
  const order = await anna.texts();
  assert.deepEqual([...order].sort(), [...written].sort(), 'every message is shown once');
  for (const { nick } of people) {
    const own = (texts) => texts.filter((text) => text.startsWith(`${nick} `));
    assert.deepEqual(own(order), own(written), `the messages of ${nick} are in the order of writing`);
  }
  await bert.shows(order, 'after the restart, in the order of the other page');
  await world.pictureAll('resumed');

  // So far the pages may have shown what they remember; now check what the node stored.
  await anna.page.reload();
  await anna.online();
  await anna.shows(order, 'after a reload');
  const dora = await world.joined('dora', CHANNEL);
  await dora.shows(order, 'as a new user');
  await anna.hasPeople(3);
  for (const person of people) {
    await person.shows(order, 'at the end');
    assert.doesNotMatch(await person.everything(), /missing|(anna|bert) left/, 'no gap is shown, and nobody left');
  }
}
