// Tests that a display name reaches the intended account, although another account has its first word as a name, and a
// third imitates it.

import assert from 'node:assert/strict';

import { PASSWORD, register, registered, submitPassword } from '../account.mjs';
import { hasBadge, hasDraft, hasFocus, reads, withoutRateLimit } from '../messages.mjs';
import { inviteByName, pickPerson } from '../people.mjs';
import { review } from '../review.mjs';

export const name = 'people';
export const title = 'people are invited, mentioned, searched for and written to by their full names';

const IMITATOR = 'a-schmidt-from-the-other-floor';
const NAMESAKES = ['Anna Schmidt aschmidt', `Anna Schmidt ${IMITATOR}`];

export async function play(world) {
  await withoutRateLimit(world);
  const berg = await colleague(world, 'anna', 'Anna Berg');
  const schmidt = await colleague(world, 'aschmidt', 'Anna Schmidt');
  const imitator = await colleague(world, IMITATOR, 'Anna Schmidt');
  const wang = await colleague(world, 'wang', '王伟');
  const zoe = await colleague(world, 'zm', 'Zoë Müller');
  zoe.send('QUIT');
  const ada = await world.joined('ada', '#lobby');
  await register(ada);
  await ada.say('/join #team');
  await ada.isIn('#team');
  await ada.say('/mode +is');

  await invite(world, ada);
  for (const client of [schmidt, wang]) {
    await client.hears(/ INVITE /);
    client.send('JOIN #team');
  }
  await ada.hasPeople(3);
  assert.deepEqual([berg, imitator, schmidt, wang].map((client) => client.count(/ INVITE /)), [0, 0, 1, 1]);
  await inviteByName(ada, 'Anna Berg', 'anna');
  berg.send('JOIN #team');
  await ada.hasPeople(4);

  await mention(world, ada);
  schmidt.send('NICK as_laptop');
  await ada.page.click('.person[data-nick="as_laptop"]');
  await reads(ada, '#person-title', 'Anna Schmidt (as_laptop), account aschmidt, in #team');
  await ada.page.press('Escape');
  schmidt.send('NICK aschmidt');
  wang.send('PRIVMSG #team :你好');
  await ada.sees('你好');
  await ada.say('/search from:王伟');
  await pickPerson(ada, 'wang');
  await reads(ada, '.hit-text', '你好');
  await ada.page.press('Escape');

  await ada.page.press('k');
  await ada.page.type('zoe mul');
  await reads(ada, '#switcher-options .option-name', 'Zoë Müller zm');
  await review(world, ada, 'switcher');
  await ada.page.press('Enter');
  await reads(ada, '#talk-name', 'Zoë Müller zm');
  await ada.say('welcome back');
  await ada.allAcknowledged();

  await useNewPhone(world);
  await schmidt.hears(/PRIVMSG aschmidt :only for you/);
  assert.equal(berg.count(/only for you/), 0);
}

async function colleague(world, account, displayName) {
  const client = await registered(world, account, '#elsewhere');
  client.send(`SETNAME :${displayName}`);
  client.send(`PROFILE ${account}`);
  await client.hears(new RegExp(`PROFILE .*${displayName}`));
  return client;
}

/** Invites Anna Schmidt and 王伟 with the keyboard. */
async function invite(world, ada) {
  const { page } = ada;
  await page.click('#open-invite');
  await page.type('王');
  await reads(ada, '#invite-people .option', '王伟 wang');
  for (const key of ['ArrowDown', 'Enter']) await page.press(key);
  await page.type('Anna Schmidt');
  await reads(ada, '#invite-people .option', ...NAMESAKES);
  await review(world, ada, 'suggestions');
  await page.press('Enter');
  await hasFocus(ada, '#pick-title');
  for (const key of ['Enter', 'Escape']) await page.press(key);
  await reads(ada, '#invite-note', 'Nobody was invited.');
  await hasFocus(ada, '#invite-nick');
  await page.press('Enter');
  await reads(ada, '#pick-list .option', ...NAMESAKES);
  await page.press('ArrowDown');
  await review(world, ada, 'picker');
  await page.press('Enter');
  await reads(ada, '#invite-note', '王伟 (wang) and Anna Schmidt (aschmidt) are invited.');
  await page.press('Escape');
}

async function mention(world, ada) {
  const { page } = ada;
  await page.write('#say', '@Anna Sch');
  await reads(ada, '#mentions .option-name', 'Anna Schmidt aschmidt');
  await page.press('Enter');
  await page.type('and Anna B');
  await page.press('Tab');
  await reads(ada, '#mentions .option-name', 'Anna Berg anna');
  await page.press('Tab');
  await hasDraft(ada, '@aschmidt and anna ');

  await ada.enter('@Anna Schmidt please ask @Zoe Muller today');
  await pickPerson(ada, 'aschmidt');
  await pickPerson(ada, 'zm');
  await ada.sees('@aschmidt please ask @zm today');
  await ada.isTold('Zoë Müller (zm) does not seem to be in #team');
  await hasFocus(ada, '#say');
  await review(world, ada, 'non-member');
}

async function useNewPhone(world) {
  const phone = await world.person('ada', { width: 360, height: 700, phone: true, dark: true });
  const { page } = phone;
  await phone.visit(world.node.address);
  await page.write('#nick', 'ada');
  await submitPassword(phone, PASSWORD);
  await reads(phone, '.tab-name[data-key="zm"] .tab-label', 'Zoë Müller zm');
  await hasBadge(phone, 'zm');
  await page.tap('#open-sidebar');
  await review(world, phone, 'phone-conversations');
  await phone.openConversation('zm');
  await phone.sees('welcome back');
  await phone.enter('/msg Anna Schmidt only for you');
  await reads(phone, '#pick-list .option', ...NAMESAKES, 'Anna Berg anna');
  await reads(phone, '#pick-keep:not([hidden])');
  await review(world, phone, 'phone-picker');
  await pickPerson(phone, 'aschmidt');
}
