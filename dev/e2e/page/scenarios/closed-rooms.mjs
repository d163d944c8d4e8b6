// Tests rooms in which administrators manage the accounts, such as that of manifests/examples/team.yaml.

import { PASSWORD, submitPassword, waitForManagedAccount, writeManagedAccounts } from '../account.mjs';
import { declareHook, postToHook } from '../hook.mjs';
import { copyLink, isInView, reads, useTool, withoutRateLimit } from '../messages.mjs';
import { clickNotification, hasNotifications, recordNotifications } from '../notifications.mjs';
import { review } from '../review.mjs';

export const team = {
  name: 'team-room',
  title: 'a team with managed accounts replies to an alert, and links to a message in a secret channel',
  async play(world) {
    const accounts = ['ann', 'ben'];
    const directory = writeManagedAccounts(world, accounts);
    await withoutRateLimit(world, {
      resumeWindow: '2s',
      accounts: { required: true, registration: false, directory, operators: ['ann'] },
      chat: { channels: [{ name: '#alerts' }] },
      hooks: [declareHook(world, '#alerts')],
    });
    for (const account of accounts) await waitForManagedAccount(world, account);
    const ann = await signIn(world, 'ann');
    const ben = await signIn(world, 'ben');
    for (const person of [ann, ben]) {
      await person.say('/join #secret');
      await person.isIn('#secret');
    }
    await ann.say('/mode #secret +si');
    await ann.say('the key has leaked');
    const link = await copyLink(ann, 'the key');
    await ben.page.closeTab();
    await reads(ann, '.person.offline .person-nick', 'ben');
    await ann.say('/msg ben please rotate it');
    await ann.allAcknowledged();
    const newDevice = await signIn(world, 'ben', link);
    await reads(newDevice, '[data-found] .text', 'the key has leaked');
    await reads(newDevice, '.tab-name[data-key="ann"] .badge', '1');

    await postToHook(world, { text: '<https://alerts.example.org/1|DiskFull> for <@ann>' });
    await hasNotifications(ann, 'alertmanager/hook in #alerts: DiskFull for @ann');
    await clickNotification(ann);
    await useTool(ann, 'DiskFull', 'reply');
    await ann.say('on it');
    await reads(ann, '.quote .quote-text', 'DiskFull for @ann');
    await ann.say('/oper');
    await ann.isTold('You are now');
  },
};

export const withGuests = {
  name: 'closed-registration',
  title: 'a room with closed registration does not offer to create an account',
  async play(world) {
    await withoutRateLimit(world, { accounts: { registration: false } });
    const gus = await world.joined('gus', '#lobby');
    await gus.enter('/register');
    await gus.isTold('Ask an administrator for an account');
    await reads(gus, '[data-account-form=register]:not([hidden])');
  },
};

async function signIn(world, nick, address = world.node.address) {
  const person = await world.person(nick);
  await recordNotifications(world, person);
  await person.visit(address);
  await isInView(person, '#password');
  await review(world, person, 'login');
  await person.page.write('#nick', nick);
  await submitPassword(person, PASSWORD);
  return person;
}
