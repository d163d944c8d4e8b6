// Tests how Markdown, code, terminal output and messages of bots are displayed.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';

import { overflow } from '../layout.mjs';
import { becomes, hasDraft, hasFocus, reads } from '../messages.mjs';

export const name = 'markup';
export const title = 'Markdown is rendered and copied as written, links show their target, and code scrolls';

const CHANNEL = '#markup';
const HOOK_TOKEN = '0123456789abcdef0123456789abcdef';
const ALERT_URL = `https://prometheus.example/graph?g0.expr=${'rate%28errors%29'.repeat(40)}`;
const SUMMARY = [
  '**Impact:** checkout is _slow_, see `max_conns`',
  '> since the deployment',
  '- restart the pool',
  '  1. drain',
  '  2. start',
  '- read [bank.example](https://bank.example@evil.example/login)',
  '```',
  `at ${'com.example.'.repeat(20)}Pool`,
  'at main',
  '```',
].join('\n');

export async function play(world) {
  const tokenFile = path.join(world.node.folder, 'token');
  fs.writeFileSync(tokenFile, HOOK_TOKEN);
  await world.node.stop('SIGTERM');
  await world.node.start({
    chat: { channels: [{ name: CHANNEL }] },
    hooks: [{ name: 'alerts', channel: CHANNEL, tokenFile }],
  });
  const anna = await world.joined('anna', CHANNEL);
  const bert = await world.joined('bert', CHANNEL, { width: 360, height: 740, phone: true, dark: true });
  await anna.say(SUMMARY);
  await reads(bert, '.text :is(strong, em)', 'Impact:', 'slow');
  await displays(bert, '.text :is(blockquote, ul ol li)', 'since the deployment', 'drain', 'start');
  await displays(bert, '.text ul > li:last-child', 'read bank.example (evil.example/login)');

  await anna.allAcknowledged();
  await anna.page.ask(() => document.querySelector('.text a').focus());
  await anna.page.press('Tab');
  await hasFocus(anna, 'code.block');
  await anna.page.press('ArrowRight');
  await anna.page.until('the code has scrolled', () => document.querySelector('code.block').scrollLeft > 0);

  await anna.page.ask(() => getSelection().selectAllChildren(document.querySelector('.row.message')));
  await anna.page.press('c');
  await anna.page.click('#say');
  await anna.page.press('v');
  await hasDraft(anna, SUMMARY);

  await anna.page.write('#say', '\x1b[31mERROR\x1b[0m pasted');
  await hasDraft(anna, 'ERROR pasted');
  const bot = await world.guest('deployer', CHANNEL);
  bot.send('MODE deployer +B');
  await bot.hears(/MODE deployer :?\+B/);
  bot.send(`PRIVMSG ${CHANNEL} :\x1b[31mERROR\x1b[0m rollout failed`);
  await bert.sees('ERROR rollout failed');
  await reads(bert, '.nick:has(+ .bot-label)', 'deployer');

  const alert = {
    color: 'danger',
    title: '[FIRING:1] HighErrorRate',
    title_link: ALERT_URL,
    text: '5% of `/pay` fails',
  };
  const body = JSON.stringify({ attachments: [alert] });
  await fetch(`${world.node.address}hooks/${HOOK_TOKEN}`, {
    method: 'POST',
    body,
    signal: AbortSignal.timeout(30_000),
  });
  await displays(bert, `.hook a[href="${ALERT_URL}"]`, 'prometheus.example/graph?g0.ex');
  await reads(bert, '.hook.status-danger .nick:not(button):has(+ .bot-label)', 'alerts/hook');

  assert.deepEqual(await overflow(bert.page, 360), []);
  await world.pictureAll('rendered');
}

/** Waits until the elements that match `selector` have these visible texts. */
function displays(person, selector, ...texts) {
  const read = (all) => [...document.querySelectorAll(all)].map((element) => element.innerText.trim());
  return becomes(person, selector, texts, read, selector);
}
