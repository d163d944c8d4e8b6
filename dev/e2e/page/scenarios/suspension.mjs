// Tests what the tabs of a suspended account show: two of one browser, and one that was asleep.

import assert from 'node:assert/strict';

import { PASSWORD, signIn, submitPassword, waitForManagedAccount, writeManagedAccounts } from '../account.mjs';
import { hasNoTrace, withoutRateLimit } from '../messages.mjs';
import { review } from '../review.mjs';
import { fallAsleep } from '../sleep.mjs';

export const name = 'suspension';
export const title = 'the tabs of a suspended account say so, forget the chat and stop connecting';

const SUSPENDED = 'Your account is suspended';

export async function play(world) {
  const directory = writeManagedAccounts(world, ['ann', 'ben']);
  await withoutRateLimit(world, { accounts: { required: false, directory, operators: ['ann'] } });
  for (const account of ['ann', 'ben']) await waitForManagedAccount(world, account);
  const ann = await signIn(world, 'ann', { channels: '#team' });
  await ann.isIn('#team');
  for (const text of ['/oper', '/topic confidential topic', 'confidential message']) await ann.say(text);
  const ben = await signIn(world, 'ben', { channels: '#team' });
  const secondTab = await world.newTab(ben);
  const relay = await world.relay();
  const sleeper = await signIn(world, 'ben', { address: relay.address });
  for (const tab of [ben, secondTab, sleeper]) {
    await tab.sees('confidential message');
    await tab.page.write('#say', 'confidential draft');
  }
  await secondTab.page.click('#topic');
  const wake = await fallAsleep(sleeper, relay);

  await ann.say('/msg NickServ SUSPEND ben');
  for (const tab of [ben, secondTab]) await tab.isAtDoor(SUSPENDED);
  await ben.page.ask(countSockets);
  await review(world, ben, 'suspended');
  await wake();
  // The server has deleted the tab's token, so only the password shows whose account this is.
  await sleeper.isAtDoor('Your sign-in has ended');
  await sleeper.page.write('#password', PASSWORD);
  await sleeper.page.click('#enter-button');
  await sleeper.isAtDoor(SUSPENDED);
  for (const tab of [ben, secondTab, sleeper]) await hasNoTrace(tab, /confidential/);
  await ben.page.ask(() => window.dispatchEvent(new Event('online')));
  assert.equal(await ben.page.ask(() => window.openedSockets), 0, 'the page does not reconnect');

  await ann.say('/msg NickServ UNSUSPEND ben');
  await ann.isTold('no longer suspended');
  await submitPassword(ben, PASSWORD);
  await ben.sees('confidential message');
}

/** Runs in the page. */
function countSockets() {
  window.openedSockets = 0;
  window.WebSocket = class extends WebSocket {
    constructor(...args) {
      super(...args);
      window.openedSockets += 1;
    }
  };
}
