// Somebody in 60 channels signs in and reloads the page, and writes at once each time.

import assert from 'node:assert/strict';

export const name = 'many-channels';
export const title = 'with 60 channels, all are joined and messages do not wait for them to load';

const CHANNELS = Array.from({ length: 60 }, (_, n) => `#c${n}`);

export async function play(world) {
  const bert = await world.guest('bert', '#c59');
  bert.send('PRIVMSG #c59 :said before');
  const anna = await world.person('anna');
  await anna.visit(world.node.address);
  await anna.fillDoor(CHANNELS.join(','));
  await bert.hears(/^:anna!\S+ JOIN #c59/);
  for (const when of ['signed in', 'reloaded']) {
    await anna.online();
    // Not with the mouse: while channels are joined, the list changes under it.
    await anna.page.until('the last channel is listed', () => {
      const tab = document.querySelector('.tab-name[data-key="#c59"]');
      tab?.click();
      return tab !== null;
    });
    await anna.sees('said before');
    await anna.say(when);
    await bert.hears(new RegExp(`PRIVMSG #c59 :${when}$`));
    await anna.page.reload();
  }
  await anna.online();
  assert.equal(await anna.page.ask(() => document.querySelectorAll('.tab-name[data-key^="#"]').length), 60);

  // A message that arrives between pressing and releasing the mouse does not cost the click.
  await anna.openConversation('#c0');
  await anna.page.click('.tab-name[data-key="#c59"]', async () => {
    bert.send('PRIVMSG #c59 :during the click');
    await anna.page.until('it is counted', () => document.querySelector('.tab-name[data-key="#c59"] .badge') !== null);
  });
  await anna.sees('during the click');
}
