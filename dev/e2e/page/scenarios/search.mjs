// Tests searching for old messages, reading their context, and returning to the latest messages.

import { flood, hasNoTrace, isInView, reads, rowOf, useMenu, withoutRateLimit } from '../messages.mjs';
import { until } from '../wait.mjs';

export const name = 'search';
export const title = 'a search finds old messages, shows them in their place, and forgets deleted ones';

const CHANNEL = '#archive';

export async function play(world) {
  await withoutRateLimit(world);
  const bert = await world.guest('bert', CHANNEL);
  const filler = (word, count) => Array.from({ length: count }, (_, n) => `${word} ${n}`);
  await flood(bert, CHANNEL, [...filler('before', 25), 'Meet at the Café Zürich', ...filler('after', 300)]);
  const anna = await world.joined('anna', CHANNEL);
  bert.send('PRIVMSG anna :the cafe is closed');
  await anna.openConversation('bert');
  await anna.say('/search cafe');
  await reads(anna, '.hit mark', 'cafe', 'Café');
  await anna.page.click('#search-here');
  await reads(anna, '.hit-place', 'with bert');
  await find(anna, `in:${CHANNEL} before`);
  await reads(anna, '#search-note', '20 messages so far, newest first');
  await anna.page.click('#search-more');
  await reads(anna, '.hit-text', ...filler('before', 25).reverse());

  await find(anna, `zurich in:${CHANNEL}`);
  await reads(anna, '.hit mark', 'Zürich');
  await anna.page.click('.hit');
  await isInView(anna, `${await rowOf(anna, 'Meet at')}[data-found]`);
  await anna.sees('after 0');
  await reads(anna, '#to-bottom-text', 'Back to the present');
  await world.picture(anna, 'context');
  await useMenu(anna, 'Meet at', 'reply');
  await anna.page.click('#to-bottom');
  await isInView(anna, await rowOf(anna, 'after 299'));

  // Clicking the quote of an unloaded message also jumps to it, and scrolling on reaches the latest messages.
  await anna.say('Is it still there?');
  await rowOf(anna, 'Is it still');
  await reads(anna, '.quote .quote-text', 'Earlier message');
  await anna.page.click('.quote');
  await isInView(anna, await rowOf(anna, 'Meet at'));
  await until('the present is reached', async () => {
    await anna.page.wheel('#log', 5_000);
    return (await anna.texts()).includes('Is it still there?');
  });
  await reads(anna, '.quote .quote-text', 'Meet at the Café Zürich');

  await anna.say('/search "still there" in:#archive');
  await reads(anna, '.hit-text', 'Is it still there?');
  await anna.page.write('#search-query', 'x');
  await anna.page.press('Escape');
  await useMenu(anna, 'Is it still', 'delete');
  await anna.page.click('#delete-confirm');
  await reads(anna, '.hit-text');
  await reads(anna, '#delete-quote', '');
  await hasNoTrace(anna, /Is it/);
}

async function find({ page }, query) {
  await page.write('#search-query', query);
  await page.press('Enter');
}
