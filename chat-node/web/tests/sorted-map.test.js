import assert from 'node:assert/strict';
import { test } from 'node:test';

import { SortedMap } from '../sorted-map.js';

const sortedValues = (map) => [...map.keys()].sort().map((key) => map.get(key));

test('a sorted map agrees with a Map while it grows and shrinks, and earlier versions do not change', () => {
  let seed = 1;
  const randomKey = () => `k${(seed = (seed * 48_271) % 2_147_483_647) % 1_000}`;
  const model = new Map();
  const versions = [];
  let map = new SortedMap();
  for (let step = 0; step < 12_000; step += 1) {
    const key = randomKey();
    assert.deepEqual([map.has(key), map.get(key), map.size], [model.has(key), model.get(key), model.size]);
    const inserts = step < 3_000 ? step % 5 !== 0 : step > 11_000;
    map = inserts ? map.with(key, step) : map.without(key);
    if (inserts) model.set(key, step);
    else model.delete(key);
    if (step % 500 === 0) versions.push({ map, values: sortedValues(model) });
  }
  for (const { map, values } of versions) {
    assert.deepEqual([...map.values()], values);
    const odd = values.filter((value) => value % 2 === 1);
    const filtered = map.filter((value) => value % 2 === 1).with('z', -1);
    assert.deepEqual([filtered.size, [...filtered.values()]], [odd.length + 1, [...odd, -1]]);
  }
});
