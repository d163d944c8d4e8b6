// Tests that a draft is kept when its recipient changes nick.

import assert from 'node:assert/strict';

export const name = 'drafts';
export const title = 'a half-written message survives the other person’s change of nick';

const CHANNEL = '#drafts';

export async function play(world) {
  const nina = await world.joined('nina', CHANNEL);
  const otto = await world.guest('otto', CHANNEL);
  const draft = () => nina.page.ask(() => document.getElementById('say').value);
  otto.send('PRIVMSG nina :hi');
  await nina.openConversation('otto');
  await nina.page.write('#say', 'half a thought');
  otto.send('NICK otto_lunch');
  await nina.isTold('otto is now otto_lunch');
  assert.equal(await draft(), 'half a thought');

  await nina.openConversation(CHANNEL);
  otto.send('NICK otto_back');
  await nina.openConversation('otto_back');
  assert.equal(await draft(), 'half a thought');
  await nina.page.press('Enter');
  await otto.hears(/PRIVMSG otto_back :half a thought/);

  otto.send('QUIT');
  await nina.isTold('otto_back left');
  await nina.page.reload();
  await nina.shows(['hi', 'half a thought'], 'after otto has left');
}
