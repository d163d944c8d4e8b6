// Tests erasing an account and its messages while one page is connected and another is not.

import assert from 'node:assert/strict';

import { registered } from '../account.mjs';
import { until } from '../wait.mjs';

export const name = 'erasure';
export const title = 'erased messages leave open pages, also one that resumes, and drafts stay';

const CHANNEL = '#erasure';

function hasBadge({ page }, key, count) {
  return page.until(
    `${key} has ${count || 'no'} unread`,
    (tab, wanted) => (document.querySelector(`.tab-name[data-key="${tab}"] .badge`)?.textContent ?? '') === wanted,
    key,
    count,
  );
}

async function showsOnly(person, texts) {
  const scene = () => person.everything();
  await until(`${person.nick} sees only ${texts}`, async () => (await person.texts()).join() === texts.join(), { scene });
  const everywhere = () => document.documentElement.outerHTML + JSON.stringify([localStorage, sessionStorage]);
  assert.doesNotMatch(await person.page.ask(everywhere), /regretted|were erased|ERASED/);
  assert.equal(await person.page.ask(() => document.querySelectorAll('.row.error').length), 0);
}

export async function play(world) {
  const relay = await world.relay();
  const anna = await world.joined('anna', CHANNEL);
  const carl = await world.person('carl');
  await carl.join(relay.address, CHANNEL);
  const eve = await registered(world, 'eve', CHANNEL);
  await anna.say('this stays');
  await eve.hears(/this stays/);
  eve.send(`PRIVMSG ${CHANNEL} :regretted in public`);
  eve.send('PRIVMSG anna,carl :regretted in private');
  for (const person of [anna, carl]) {
    await person.sees('regretted in public');
    await hasBadge(person, 'eve', '1');
  }
  await anna.page.write('#say', 'half a thought');

  carl.page.tolerateOutages();
  relay.swallowAnswers();
  eve.send(`PRIVMSG ${CHANNEL} :regretted while carl was away`);
  await anna.sees('regretted while carl was away');
  eve.send('PRIVMSG NickServ :DROP eve EVERYTHING');
  await showsOnly(anna, ['this stays']);
  assert.equal(await anna.page.ask(() => document.getElementById('say').value), 'half a thought');
  await hasBadge(anna, 'eve', '');
  await world.picture(anna, 'erased');

  await carl.say('not confirmed yet');
  relay.cut();
  await showsOnly(carl, ['this stays', 'not confirmed yet']);
  await carl.allAcknowledged();
  for (const person of [anna, carl]) {
    await hasBadge(person, 'eve', '');
    await person.openConversation('eve');
    await showsOnly(person, []);
  }
}
