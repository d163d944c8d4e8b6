// Tests the user list, the completion of nicks and moderation in an auditorium and in a large channel.

import { register, registered } from '../account.mjs';
import { hasDraft, reads } from '../messages.mjs';
import { review } from '../review.mjs';

export const name = 'large-channels';
export const title = 'the members of an auditorium and of a large channel are counted, searched and mentioned';

const CHANNEL = '#town';
const CROWD_SIZE = 998;
const CONCURRENT_JOINS = 200;
const LISTED_NICKS = '#people-list[aria-busy="false"] .person-nick';

export async function play(world) {
  const ann = await world.joined('ann', '#lobby');
  await register(ann);
  await ann.say(`/join ${CHANNEL}`);
  await ann.isIn(CHANNEL);
  (await registered(world, 'zoe', CHANNEL)).send('QUIT');
  await reads(ann, '.person.offline .person-nick', 'zoe');
  await toggleAuditorium(ann, () => review(world, ann, 'details'));
  await ann.isTold('auditorium: people without a rank are hidden');

  // The crowd joins the auditorium, because an ordinary channel would send it half a million JOIN lines.
  const crowd = await joinCrowd(world);
  const ben = await world.joined('ben', CHANNEL, { width: 360, height: 700, phone: true, dark: true });
  await reads(ben, '#people-count', '1,000');
  await ben.page.tap('#open-people');
  await reads(ben, LISTED_NICKS, 'ann', 'ben');
  await reads(ben, '#people-note', 'This channel is an auditorium. You see only people with a rank.');
  await review(world, ben, 'auditorium-phone');

  await ann.page.write('#people-query', 'fan997');
  await reads(ann, LISTED_NICKS, 'fan997');
  await ann.page.click('.person[data-nick="fan997"]');
  await ann.page.click('#person-removals button');
  await crowd[997].hears(/ KICK #town fan997/);
  await ann.isTold('ann removed fan997');

  await toggleAuditorium(ann);
  for (const person of [ann, ben]) await person.hasPeople(999);
  await world.guest('yan', CHANNEL);
  await ann.hasPeople(1_000);
  await world.guest('zed', CHANNEL);
  for (const person of [ann, ben]) await reads(person, '#people-title', 'People · 1,001');
  await ann.hasPeople(50);
  await review(world, ann, 'large');

  await ben.page.write('#people-query', 'Z');
  await reads(ben, LISTED_NICKS, 'zed', 'zoe');
  await reads(ben, '.person.offline .person-nick', 'zoe');
  await review(world, ben, 'search-phone');
  await ben.page.tap('#close-people');

  await ann.page.write('#say', '@z');
  await reads(ann, '#mentions .option-name', 'zed', 'zoe');
  await review(world, ann, 'mention');
  await ann.page.write('#say', 'ya');
  await ann.page.press('Tab');
  await hasDraft(ann, 'yan: ');

  await ann.page.reload();
  await reads(ann, '.person:disabled .person-sign', '~');
  crowd[500].send(`PRIVMSG ${CHANNEL} :@ben can you hear me?`);
  await reads(ben, '.row.message.mention .text', '@ben can you hear me?');
  await review(world, ben, 'large-phone');
}

async function toggleAuditorium({ page }, whileOpen = async () => {}) {
  await page.click('#open-channel');
  await page.click('#auditorium');
  await whileOpen();
  await page.press('Escape');
}

/** Returns IRC clients with the nicks `fan000`, `fan001` and so on. */
async function joinCrowd(world) {
  const nicks = Array.from({ length: CROWD_SIZE }, (_, index) => `fan${String(index).padStart(3, '0')}`);
  const crowd = [];
  for (let start = 0; start < nicks.length; start += CONCURRENT_JOINS) {
    const joins = nicks.slice(start, start + CONCURRENT_JOINS).map((nick) => world.guest(nick, CHANNEL));
    crowd.push(...(await Promise.all(joins)));
  }
  return crowd;
}
