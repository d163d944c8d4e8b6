// Tests creating private channels, switching between private and public, and ranks that outlast a session.

import assert from 'node:assert/strict';

import { PASSWORD, registered, signIn } from '../account.mjs';
import { describePrivateChannel, moderate } from '../channels.mjs';
import { hasFocus, isInView, reads, settle, withoutRateLimit } from '../messages.mjs';
import { review } from '../review.mjs';

export const name = 'private-channels';
export const title = 'a private channel hides from outsiders, never replaces another one, and its ranks last';

const CHANNEL = '#Team-planning';

export async function play(world) {
  await withoutRateLimit(world);
  const eve = await world.guest('eve', '#public,#hidden,#closed');
  await responseTo(eve, 'MODE #hidden +s', 'MODE #closed +is');
  (await registered(world, 'ada', '#lobby')).send('QUIT');
  const ada = await signIn(world, 'ada');
  const { page } = ada;

  for (const existing of ['#public', '#hidden', '#closed']) {
    await describePrivateChannel(ada, existing);
    await page.click('#browse-submit');
    await page.until('the name is refused', (text) => document.getElementById('browse-error').textContent.startsWith(text), `${existing} already exists`);
    await review(world, ada, 'exists');
    await page.press('Escape');
    assert.doesNotMatch(await responseTo(eve, `NAMES ${existing}`), / 353 .*ada/);
  }
  assert.equal(eve.count(/^:ada\S+ (MODE|JOIN #public)/), 0);

  await describePrivateChannel(ada, 'Team planning');
  await page.press('Enter');
  await ada.isIn(CHANNEL);
  await reads(ada, '.tab-name[data-key^="#"] .tab-label', 'lobby', 'Team-planning');
  await ada.say('/topic The merger');
  await reads(ada, '#topic', 'The merger');
  const lookAround = () => responseTo(eve, 'LIST', `TOPIC ${CHANNEL}`, `NAMES ${CHANNEL}`, `WHO ${CHANNEL}`);
  assert.doesNotMatch(await lookAround(), /merger|\bada\b/);
  assert.match(await responseTo(eve, `JOIN ${CHANNEL}`), / 473 /);

  const phone = await signIn(world, 'ada', { channels: CHANNEL, display: { width: 360, height: 700, phone: true, dark: true } });
  await isInView(phone, '#private-mark');
  await review(world, phone, 'phone');
  await phone.page.tap('#open-people');
  await phone.page.tap('#open-channel');
  await phone.page.tap('#channel-private');
  await isInView(phone, '#make-public');
  await review(world, phone, 'make-public');
  assert.doesNotMatch(await lookAround(), /merger/);
  await phone.page.tap('#make-public');
  await ada.isTold('ada made the channel public');
  assert.match(await lookAround(), /merger/);

  const ben = await registered(world, 'ben', '#other');
  await responseTo(ben, `JOIN ${CHANNEL}`);
  await goOffline(ben, phone);
  await phone.page.tap('#channel-private');
  await isInView(phone, '#locked-out-invite');
  await review(world, phone, 'settings');
  assert.doesNotMatch(await lookAround(), /merger|\bada\b/);
  await phone.page.tap('#locked-out-invite');
  await phone.isTold('ben was invited');
  await phone.page.press('Escape');
  await phone.page.tap('#close-people');
  await phone.page.tap('#open-sidebar');
  await describePrivateChannel(phone, 'Salary review');
  await review(world, phone, 'create');

  await changeRanks(world, ada);
}

async function changeRanks(world, ada) {
  const hasSign = (sign) => reads(ada, '.person[data-nick="ben"]:not(.offline) .person-sign', sign);
  let ben = await comeBack(world);
  await hasSign('');
  for (const [action, sign] of [['Make operator', '@'], ['Take operator rank', ''], ['Give voice', '+']]) {
    await moderate(ada, 'ben', action);
    await hasSign(sign);
    await hasFocus(ada, '.person[data-nick="ben"]');
    await goOffline(ben, ada);
    ben = await comeBack(world);
    await hasSign(sign);
  }
  await goOffline(ben, ada);
  await moderate(ada, 'ben', 'Take any rank');
  await ada.isTold('ben is removed from the list');
  assert.match(await responseTo(await comeBack(world), `NAMES ${CHANNEL}`), / 353 .*:(.* )?ben\b/);
}

async function goOffline(ben, witness) {
  ben.send('QUIT');
  await reads(witness, '.person.offline .person-nick', 'ben');
}

/** Returns a new session of ben that has joined the channel. */
async function comeBack(world) {
  const ben = await world.guest('returning', '#other');
  await responseTo(ben, `NICKSERV IDENTIFY ben ${PASSWORD}`, 'NICK ben', `JOIN ${CHANNEL}`);
  return ben;
}

/** Returns the lines that an IRC client receives while the server executes its commands. */
async function responseTo(client, ...commands) {
  const start = client.lines.length;
  for (const command of commands) {
    client.send(command);
    await settle(client);
  }
  return client.lines.slice(start).join('\n');
}
