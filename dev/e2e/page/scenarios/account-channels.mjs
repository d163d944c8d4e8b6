// Tests that every device of an account joins exactly the account's channels.

import assert from 'node:assert/strict';

import { PASSWORD, registered, signIn } from '../account.mjs';
import { until } from '../wait.mjs';

/** Waits until the page lists exactly these channels as joined. */
async function hasJoined(person, names) {
  // A new tab shows the stored channels until it is online.
  await person.online();
  const joined = () =>
    person.page.ask(() =>
      [...document.querySelectorAll('.tab:not(.outside) .tab-name[data-key^="#"]')].map((tab) => tab.dataset.key),
    );
  const wanted = [...names].sort().join();
  return until(`${person.nick} is in ${wanted}`, async () => (await joined()).join() === wanted, { scene: joined });
}

function isListed({ page }, channel) {
  return page.ask((key) => document.querySelector(`.tab-name[data-key="${key}"]`) !== null, channel);
}

/** Closes the tab, and waits until `witness` sees the account quit. */
async function goHome(person, witness) {
  const quit = new RegExp(`^:${person.nick}!\\S+ QUIT`);
  const before = witness.count(quit);
  await person.page.closeTab();
  await until(`the session of ${person.nick} has ended`, () => witness.count(quit) > before);
}

export const everyDevice = {
  name: 'account-channels',
  title: 'an account finds its private and keyed channels on every device, but none that it has left',
  async play(world) {
    await world.node.stop('SIGTERM');
    await world.node.start({ resumeWindow: '3s' });
    const bert = await world.guest('bert', '#team,#private,#keyed,#old,#shut');
    const irc = await registered(world, 'ada', '#team');
    irc.send('JOIN #private,#keyed,#old,#shut');
    for (const channel of ['#private', '#keyed', '#old', '#shut']) await bert.hears(new RegExp(`^:ada.* JOIN ${channel}`));
    bert.send('MODE #private +i');
    bert.send('MODE #keyed +k sesame');
    await irc.hears(/MODE #private \+i/);
    await irc.hears(/MODE #keyed \+k/);
    irc.send('QUIT');
    await bert.hears(/^:ada!\S+ QUIT/);

    const desk = await signIn(world, 'ada', { channels: '#typed' });
    await hasJoined(desk, ['#team', '#private', '#keyed', '#old', '#shut', '#typed']);
    await desk.isIn('#typed');
    await desk.openConversation('#private');
    await goHome(desk, bert);

    // The channels that the login form suggests in a fresh browser are not joined.
    const phone = await signIn(world, 'ada');
    await hasJoined(phone, ['#team', '#private', '#keyed', '#old', '#shut', '#typed']);
    await phone.say('/part #old');
    await bert.hears(/^:ada!\S+ PART #old/);
    await goHome(phone, bert);
    bert.send('MODE #shut +b ~a:ada');
    await bert.hears(/MODE #shut \+b/);

    const tomorrow = await world.newTab(desk);
    await hasJoined(tomorrow, ['#team', '#private', '#keyed', '#typed']);
    await tomorrow.isIn('#private');
    assert.equal(await isListed(tomorrow, '#old'), false);
    await tomorrow.openConversation('#shut');
    await tomorrow.isTold('You are banned from #shut');
    await world.picture(tomorrow, 'refused');
    await goHome(tomorrow, bert);

    const later = await world.newTab(desk);
    await hasJoined(later, ['#team', '#private', '#keyed', '#typed']);
    assert.equal(await isListed(later, '#shut'), false);
    await goHome(later, bert);

    const guest = await world.joined('visitor', '#hall');
    await guest.say(`/quote NS IDENTIFY ada ${PASSWORD}`);
    await hasJoined(guest, ['#hall', '#team', '#private', '#keyed', '#typed']);
    assert.equal(await guest.page.ask(() => document.getElementById('talk-name').textContent), '#hall');
  },
};

export const hundred = {
  name: 'account-hundred-channels',
  title: 'a fresh browser joins the 100 channels of its account',
  async play(world) {
    const names = Array.from({ length: 100 }, (_, n) => `#${'ü'.repeat(25)}-${n}`);
    const irc = await registered(world, 'ada', names[0]);
    for (const name of names.slice(1)) irc.send(`JOIN ${name}`);
    await until('ada is in all channels', () => irc.count(/ 366 /) === names.length);
    irc.send('QUIT');
    await irc.hears(/^ERROR/);

    const ada = await signIn(world, 'ada', { channels: names[57] });
    await hasJoined(ada, names);
    await ada.isIn(names[57]);
    await ada.say('here again');
    await ada.message('here again', 'acknowledged', 'Sent and stored');
  },
};
