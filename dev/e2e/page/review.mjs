// Checks the accessibility and layout of the current view, and takes a screenshot of it.

import assert from 'node:assert/strict';

import { inspect } from './accessibility.mjs';
import { overflow } from './layout.mjs';

export async function review(world, person, name) {
  const { page } = person;
  await world.picture(person, name);
  assert.deepEqual((await inspect(page)).faults, [], `the accessibility of ${name}`);
  const width = await page.ask(() => document.documentElement.clientWidth);
  assert.deepEqual(await overflow(page, width), [], `the layout of ${name}`);
}
