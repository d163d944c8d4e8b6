// Tests that messages sent overnight are counted as unread from each user's read marker.

import { PASSWORD, signIn } from '../account.mjs';
import { becomes, flood, hasBadge, isInView, reads, settle, withoutRateLimit } from '../messages.mjs';
import { until } from '../wait.mjs';

export const name = 'overnight';
export const title = 'unread counts, invitations and keys are right the next day, also on another device';

const CHANNELS = '#hall,#empty,#busy,#flooded,#keyed';

const numbered = (count) => Array.from({ length: count }, (_, n) => `message ${n}`);

export async function play(world) {
  await withoutRateLimit(world, { resumeWindow: '3s' });
  const bert = await world.guest('bert', `${CHANNELS},#private`);
  bert.send('MODE #keyed +k sesame');
  bert.send('MODE #private +i');
  await flood(bert, '#busy', ['yesterday']);

  const ada = await world.joined('ada', '#hall');
  await ada.say(`/register ${PASSWORD}`);
  await ada.isTold('is registered');
  await ada.say('/join #empty');
  await ada.isIn('#empty');
  await ada.say('/join #flooded');
  await ada.isIn('#flooded');
  await ada.say('/join #busy');
  await ada.sees('yesterday');
  // The page sends its read marker after a delay, so query the server from another client of the same
  // account.
  const witness = await world.guest('witness', '#hall');
  witness.send(`PRIVMSG NickServ :IDENTIFY ada ${PASSWORD}`);
  await witness.hears(/ 900 /);
  await hasMarkers(witness, '#empty', '#flooded', '#busy');
  witness.send('QUIT');

  const gus = await world.joined('gus', '#empty');
  await gus.say('/join #keyed');
  await gus.page.click('.error button');
  await gus.page.write('#key-text', 'sesame');
  await gus.page.press('Enter');
  await gus.isIn('#keyed');
  for (const { page, nick } of [ada, gus]) {
    await page.closeTab();
    await bert.hears(new RegExp(`^:${nick}!\\S+ QUIT`));
  }

  await flood(bert, '#empty', ['ada, gus: anybody here?']);
  await flood(bert, '#busy', ['ada: the first of many', ...numbered(300)]);
  await flood(bert, '#flooded', numbered(1_100));
  bert.send('INVITE ada #private');
  await bert.hears(/ 341 /);

  const laptop = await signIn(world, 'ada', { channels: '#hall' });
  await reads(laptop, '.tab[class~=meant] .badge', '301', '1', '1');
  await hasBadge(laptop, '#flooded', '999+');
  await becomes(laptop, 'the title', '(3) #hall – chat', () => document.title);
  await laptop.openConversation('#busy');
  await laptop.sees('message 299');
  await laptop.page.click('#to-new');
  await reads(laptop, '.marker + .mention .text', 'ada: the first of many');
  await isInView(laptop, '.marker');
  await world.picture(laptop, 'new');
  await laptop.openConversation('bert');
  await laptop.page.click('.invite button');
  await laptop.isIn('#private');

  const guest = await world.newTab(gus);
  await guest.isIn('#keyed');
  await reads(guest, '.meant [data-key="#empty"] .badge', '1');
  await guest.openConversation('#empty');
  await reads(guest, '.marker + .mention .text', 'ada, gus: anybody here?');
}

async function hasMarkers(client, ...channels) {
  for (const channel of channels) {
    const isMarked = () => client.count(new RegExp(`MARKREAD ${channel} timestamp`)) > 0;
    await until(`${channel} has a read marker`, async () => {
      client.send(`MARKREAD ${channel}`);
      await settle(client);
      return isMarked();
    });
  }
}
