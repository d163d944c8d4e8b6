// Tests closing an incident: archiving its channel, finding it again, and reopening it.

import { registered, signIn } from '../account.mjs';
import { becomes, hasDraft, hasFocus, isInView, reads, settle, withoutRateLimit } from '../messages.mjs';
import { review } from '../review.mjs';

/** More than the 50 channels of one page. */
const EARLIER_INCIDENTS = 55;

export const archives = {
  name: 'archives',
  title: 'an archived channel leaves the list, can be found, searched, linked to and read, and can be reopened',
  async play(world) {
    await withoutRateLimit(world);
    const ben = await registered(world, 'ben', '#lobby');
    for (let index = 0; index < EARLIER_INCIDENTS; index += 1) {
      const name = `#inc-${index}`;
      ben.send(`JOIN ${name}`);
      ben.send(`TOPIC ${name} :Latency in region ${index}`);
      ben.send(`PRIVMSG ${name} :the cause was fault${index}x`);
      ben.send(`CHANSERV ARCHIVE ${name}`);
      await settle(ben);
    }
    (await registered(world, 'ada', '#lobby')).send('QUIT');
    const ada = await signIn(world, 'ada', { channels: '#lobby' });
    const { page } = ada;

    await ada.say('/join #outage');
    await ada.isIn('#outage');
    await ada.say('/invite ben');
    await ben.hears(/INVITE ben :?#outage/);
    ben.send('JOIN #outage');
    await ada.hasPeople(2);
    await page.write('#say', 'half a report');
    await page.click('#open-channel');
    await becomes(ada, 'the topic’s restriction', false, () => document.getElementById('restrict-topic').checked);
    ben.send('TOPIC #outage :Resolved');
    await reads(ada, '#topic', 'Resolved');
    await review(world, ada, 'dialog');
    await page.click('#channel-archive');
    await ben.hears(/PART #outage :Archived by ada/);
    await reads(ada, '#archived:not([hidden]) #archived-reopen:not([hidden])', 'Reopen');
    await reads(ada, '.tab-name[data-key^="#"] .tab-label', 'lobby');
    await hasFocus(ada, '#log');
    await page.click('#say');
    await page.press('Enter');
    await page.reload();
    await reads(ada, '#archived:not([hidden]) #archived-reopen:not([hidden])', 'Reopen');
    await hasDraft(ada, 'half a report');
    await isInView(ada, '#say');
    await review(world, ada, 'archived');
    await page.click('#archived-reopen');
    await reads(ada, '.tab-name[data-key^="#"] .tab-label', 'lobby', 'outage');
    await hasFocus(ada, '#say');
    await ada.say('it is back');
    await ada.say('/archive');
    await hasFocus(ada, '#log');
    await page.click('#archived-reopen');
    await hasFocus(ada, '#say');

    await ada.say('/search fault3x');
    await page.click('#search-results .hit');
    await reads(ada, '#talk-name', '#inc-3');
    await reads(ada, '[data-found] .text', 'the cause was fault3x');

    const msgid = await page.ask(() => document.querySelector('[data-found]').dataset.msgid);
    const link = new URL(`?channel=inc-3&message=${msgid}`, world.node.address).href;
    const benInBrowser = await signIn(world, 'ben', { address: link });
    const secondTab = await world.newTab(ada);
    await secondTab.page.go(link);
    for (const person of [benInBrowser, secondTab]) {
      await reads(person, '[data-found] .text', 'the cause was fault3x');
      await reads(person, '#archived:not([hidden]) strong', 'Archived channel.');
    }

    const gus = await world.joined('gus', '#lobby', { width: 360, height: 700, phone: true, dark: true });
    await gus.page.click('#open-sidebar');
    await gus.page.click('#open-archives');
    await reads(gus, '#archives-note', `${EARLIER_INCIDENTS} channels, newest first`);
    await review(world, gus, 'list');
    await gus.page.click('#archives-more');
    await becomes(gus, 'the listed channels', EARLIER_INCIDENTS, () => document.querySelectorAll('#archives-list li').length);
    await gus.page.write('#archives-query', 'REGION 42');
    await reads(gus, '#archives-list .option-name', '#inc-42');
    await gus.page.click('#archives-list button');
    await gus.sees('the cause was fault42x');
    await reads(gus, '#archived-reopen:not([hidden])');
    await review(world, gus, 'read');
  },
};
