// Tests that the login form creates only the channels that it shows when the sign-in succeeds.

import assert from 'node:assert/strict';

import { PASSWORD, registered, submitPassword } from '../account.mjs';
import { hasFocus, hasNoTrace, reads, settle, withoutRateLimit } from '../messages.mjs';
import { review } from '../review.mjs';

export const name = 'sign-in-form';
export const title = 'the login form turns neither a password nor a corrected mistake into a channel';

const PHONE = { width: 360, height: 700, phone: true, dark: true };

export async function play(world) {
  await withoutRateLimit(world);
  const eve = await world.guest('eve', '#team');
  // The account has no channels at first, because the server's list would override those of a failed attempt.
  const ada = await registered(world, 'ada', '#team');
  ada.send('PART #team');
  ada.send('QUIT');
  await ada.hears(/^ERROR/);

  await correctChannels(world);
  await tabToPassword(world);
  await leavePasswordInChannels(world);

  eve.send('LIST');
  await settle(eve);
  assert.deepEqual(eve.lines.flatMap((line) => / 322 eve (\S+)/.exec(line)?.[1] ?? []), ['#team']);
}

async function atForm(world, display) {
  const ada = await world.person('ada', display);
  await ada.visit(world.node.address);
  return ada;
}

async function isOnlyInTeam(ada) {
  await ada.isIn('#team');
  await reads(ada, '.tab-name[data-key^="#"] .tab-label', 'team');
  await hasNoTrace(ada, new RegExp(PASSWORD));
}

async function correctChannels(world) {
  const ada = await atForm(world);
  await ada.fillDoor(PASSWORD);
  await ada.isAtDoor('is registered');
  await ada.page.write('#channels', '#team');
  await submitPassword(ada, PASSWORD);
  await isOnlyInTeam(ada);
}

async function tabToPassword(world) {
  const ada = await atForm(world);
  await review(world, ada, 'desktop');
  await ada.page.write('#nick', 'ada');
  await ada.page.press('Tab');
  await hasFocus(ada, '#password');
  await ada.page.type(PASSWORD);
  await ada.page.press('Enter');
  await isOnlyInTeam(ada);
}

async function leavePasswordInChannels(world) {
  const ada = await atForm(world, PHONE);
  await review(world, ada, 'phone');
  await ada.page.write('#password', PASSWORD);
  await ada.fillDoor(`#team, ${PASSWORD}`);
  await ada.isAtDoor('contained your password');
  await review(world, ada, 'phone-error');
  await ada.page.tap('#enter-button');
  await isOnlyInTeam(ada);
}
