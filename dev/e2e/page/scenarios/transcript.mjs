// Tests "Download conversation".

import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';

import { overflow } from '../layout.mjs';
import { flood, push, reads, useMenu, withoutRateLimit } from '../messages.mjs';
import { until } from '../wait.mjs';

export const name = 'transcript';
export const title = 'a downloaded conversation has every message in its current version, and no deleted one';

const CHANNEL = '#inc-42';
const LINES = Array.from({ length: 1_200 }, (_, n) => `line ${n}`);

export async function play(world) {
  await withoutRateLimit(world);
  const otto = await world.guest('otto', CHANNEL);
  await flood(otto, CHANNEL, LINES);
  const anna = await world.joined('anna', CHANNEL, { width: 360, height: 740, phone: true });
  for (const text of ['tpyo', 'a secret', '**resolved**']) await anna.say(text);
  await useMenu(anna, 'tpyo', 'edit');
  await anna.say('typo');
  await useMenu(anna, 'a secret', 'delete');
  await push(anna, '#delete-confirm');
  await reads(anna, '.self .text', 'typo', '**resolved**');

  // Kathmandu is 5 hours and 45 minutes ahead of UTC.
  await anna.page.call('Emulation.setTimezoneOverride', { timezoneId: 'Asia/Kathmandu' });
  await push(anna, '#open-transcript');
  for (const [to, problem] of [
    ['2020-01-01T11:59', '“From” is later than “To”. Change one of them.'],
    ['2020-01-01T12:00', 'No messages are stored for this range. Choose another range.'],
  ]) {
    await setRange(anna, '2020-01-01T12:00', to);
    await push(anna, '#transcript-download');
    await reads(anna, '#transcript-note', `Nothing was downloaded. ${problem}`);
  }
  await setRange(anna, '2020-01-01T12:00', '');
  const markdown = await download(world, anna, '.md');
  assert.match(markdown, /1,202 messages from 2020-01-01 06:15:00 UTC/);
  assert.match(markdown, /anna \(edited\)\n\n> typo\n\n### .* anna\n\n> \*\*resolved\*\*\n$/);
  assert.deepEqual(await overflow(anna.page, 360), []);
  await world.picture(anna, 'dialog');

  await setRange(anna, '', '');
  await push(anna, '#transcript-json');
  // This download starts during an outage, and continues under the default rate limits.
  await world.outage('SIGTERM');
  const json = await download(world, anna, '.jsonl', () => world.node.start());
  const lines = json.trimEnd().split('\n');
  const texts = lines.map((line) => JSON.parse(line).text);
  assert.deepEqual(texts, [...LINES, 'typo', '**resolved**']);
}

function setRange({ page }, ...range) {
  const fill = (from, to) => {
    document.getElementById('transcript-from').value = from;
    document.getElementById('transcript-to').value = to;
  };
  return page.ask(fill, ...range);
}

/** Submits the dialog, and returns the contents of the file that the browser saves. */
async function download(world, person, extension, whileLoading) {
  const directory = world.node.folder;
  await person.page.call('Page.setDownloadBehavior', { behavior: 'allow', downloadPath: directory });
  await push(person, '#transcript-download');
  await whileLoading?.();
  return until(`a ${extension} file is saved`, () => {
    const file = fs.readdirSync(directory).find((each) => each.endsWith(extension));
    return file && fs.readFileSync(path.join(directory, file), 'utf8');
  });
}
