// The page has a strict content security policy and does not violate it.

import assert from 'node:assert/strict';

import { PATIENCE_MS, until } from '../wait.mjs';

export const name = 'policy';
export const title = 'the content security policy is enforced, and the page does not violate it';

export async function play(world) {
  const { headers } = await fetch(world.node.address, { signal: AbortSignal.timeout(PATIENCE_MS) });
  const policy = headers.get('content-security-policy') ?? '';
  assert.match(policy, /(^|; *)default-src 'none'/, 'the default is to allow nothing');
  assert.doesNotMatch(policy, /unsafe|\*|data:|blob:|https?:/, 'only this server is allowed as a source');

  const anna = await world.joined('anna', '#policy');
  await anna.say('all of this under the policy');
  await anna.allAcknowledged();
  assert.deepEqual(anna.page.complaints, [], 'the page does not violate the policy');

  // Violations on purpose: the browser must block them, and the test must record them, or the other
  // scenarios would miss a real one.
  await anna.page.ask(() => {
    const script = document.createElement('script');
    script.textContent = 'window.ranInline = true';
    document.body.append(script);
    const image = new Image();
    image.src = 'http://127.0.0.2/elsewhere.png';
    document.body.append(image);
  });
  const noticed = (directive) =>
    anna.page.complaints.some((each) => each.includes('policy') && each.includes(directive));
  for (const directive of ['script-src', 'img-src']) {
    await until(`the violation of ${directive} is recorded`, () => noticed(directive), {
      scene: async () => anna.page.complaints.join('\n'),
    });
  }
  assert.equal(await anna.page.ask(() => window.ranInline ?? false), false, 'the inline script did not run');
  anna.page.complaints = anna.page.complaints.filter((each) => !/policy/i.test(each));
}
