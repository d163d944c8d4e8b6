// Tests display names in several scripts, and a managed account whose name is not a nick.

import fs from 'node:fs';
import path from 'node:path';

import { PASSWORD, signIn, submitAccountForm, waitForManagedAccount } from '../account.mjs';
import { hasDraft, reads, useTool, withoutRateLimit } from '../messages.mjs';
import { review } from '../review.mjs';

export const name = 'display-names';
export const title = 'people have names in any script, and are mentioned by them';

const CHANNEL = '#names';
const LONG_NAME = 'عبد الرحمن بن محمد بن خلدون الحضرمي الإشبيلي التونسي';

export async function play(world) {
  const directory = path.join(world.node.folder, 'accounts');
  fs.mkdirSync(directory);
  fs.writeFileSync(path.join(directory, 'zoe.mueller'), PASSWORD);
  await withoutRateLimit(world, { accounts: { required: false, directory }, chat: { channels: [{ name: CHANNEL }] } });
  await waitForManagedAccount(world, 'zoe-mueller');

  const zoe = await signIn(world, 'zoe.mueller', { channels: CHANNEL });
  zoe.nick = 'zoe-mueller';
  await zoe.isIn(CHANNEL);
  await zoe.say('good morning');
  await zoe.page.click('#open-settings');
  await reads(zoe, '#settings-managed:not([hidden])', 'An administrator manages this account. To change your password, ask an administrator.');
  await reads(zoe, '#settings-password:not([hidden])');
  await zoe.page.write('#display-name', 'Zoë Müller');
  await zoe.page.click('#display-name-save');
  await reads(zoe, '#display-name-note', 'Saved.');
  await review(world, zoe, 'settings');
  await zoe.page.press('Escape');
  await reads(zoe, '.byline .nick', 'Zoë Müller zoe-mueller');

  const wang = await world.person('wang', { width: 360, height: 700, phone: true });
  await wang.visit(world.node.address);
  await wang.page.write('#channels', CHANNEL);
  await review(world, wang, 'login');
  await wang.page.click('#door-register');
  await submitAccountForm(wang, { name: '王伟', password: PASSWORD, repeat: PASSWORD });
  await wang.isTold('Your nick is WangWei. Use it to sign in.');
  await reads(wang, '.byline .nick', 'Zoë Müller zoe-mueller');
  await reads(zoe, '.person-nick .display-name', '王伟', 'Zoë Müller');

  // The list follows an input method's text before it is confirmed.
  await zoe.page.click('#say');
  await zoe.page.type('请问＠');
  await zoe.page.call('Input.imeSetComposition', { text: '伟', selectionStart: 1, selectionEnd: 1 });
  await reads(zoe, '#mentions .option-name', '王伟 WangWei');
  await review(world, zoe, 'mention');
  await zoe.page.click('#mentions-0');
  await hasDraft(zoe, '请问@WangWei ');
  await zoe.page.press('Enter');
  await reads(wang, '.row.mention .text', '请问@WangWei');

  await wang.say(`/quote SETNAME :${LONG_NAME}`);
  await wang.say('/msg zoe-mueller 你好');
  await reads(zoe, '.tab-name[data-key="wangwei"] .tab-label', `${LONG_NAME} WangWei`);
  await review(world, wang, 'direct');
  await wang.say(`/join ${CHANNEL}`);
  await reads(wang, '#talk-name', CHANNEL);
  await wang.say('on it');
  await useTool(zoe, 'on it', 'reply');
  await zoe.say('thanks');
  await reads(wang, '.quote-nick .named-nick', 'WangWei');
  await review(world, wang, 'phone');
  await review(world, zoe, 'desktop');
}
