// Tests correcting and deleting direct messages while the recipient is disconnected.

import { hasDraft, hasMessages, hasNoTrace, reads, rowOf, useMenu, useTool } from '../messages.mjs';

export const name = 'corrections';
export const title = 'corrected and deleted direct messages are right after a resume and a reload';

const CHANNEL = '#corrections';

export async function play(world) {
  const relay = await world.relay();
  const anna = await world.joined('anna', CHANNEL);
  const bert = await world.person('bert');
  await bert.join(relay.address, CHANNEL);
  await anna.say('/msg bert lunch at tvelwe?');
  await bert.openConversation('anna');
  await useTool(bert, 'lunch', 'react');
  await bert.page.click('#message-menu [data-reaction="✅"]');
  await bert.say('yes');
  await anna.sees('yes');
  await anna.say('regretted\nat once');
  await useTool(bert, 'regretted', 'reply');
  await bert.page.type('half a thought');

  bert.page.tolerateOutages();
  relay.swallowAnswers();
  // Correcting a message to an empty text deletes it.
  await rowOf(anna, 'regretted');
  await anna.page.press('ArrowUp');
  await hasDraft(anna, 'regretted\nat once');
  await anna.page.type('!');
  await anna.openConversation(CHANNEL);
  await hasDraft(anna, '');
  await anna.openConversation('bert');
  await hasDraft(anna, 'regretted\nat once!');
  await anna.enter(' ');
  await anna.page.click('#delete-confirm');
  await hasMessages(anna, 'lunch at tvelwe?', 'yes');
  for (const text of ['lunch at twelfe?', 'lunch at\ntwelve?']) {
    await useMenu(anna, 'lunch', 'edit');
    await anna.say(text);
    await rowOf(anna, text);
  }
  relay.cut();

  for (const reloads of [false, true]) {
    for (const person of [anna, bert]) {
      if (reloads) await person.page.reload();
      await hasMessages(person, 'lunch at\ntwelve?', 'yes');
      await reads(person, '.row:has(.edited) .reaction-sign', '✅');
      await hasNoTrace(person, /regretted|tvelwe|twelfe/);
    }
    await hasDraft(bert, 'half a thought');
  }
}
