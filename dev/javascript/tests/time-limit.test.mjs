import assert from 'node:assert/strict';
import { test } from 'node:test';

import { nodeIn } from './tree.mjs';

const LIMIT = new URL('../time-limit.mjs', import.meta.url);

for (const [name, body] of [
  ['waits for ever', 'return new Promise(() => setInterval(() => {}, 1000));'],
  ['never yields', 'for (;;);'],
]) {
  test(`a test that ${name} fails with its name`, () => {
    const text = `import { test } from 'node:test';\ntest('${name}', () => { ${body} });\n`;
    const { status, output } = nodeIn({ 'a.test.mjs': text }, [`--import=${LIMIT}`, '--test', 'a.test.mjs'], {
      TEST_LIMIT_SECONDS: '1',
    });
    assert.equal(status, 1, output);
    assert.match(output, new RegExp(`the test "${name}" did not end within its time limit of 1 s`));
  });
}
