// Lists are updated between the press and the release of the mouse button.

import { hasDraft, reads } from '../messages.mjs';

export const name = 'slow-clicks';
export const title = 'a click succeeds although its list is updated during the click';

/** The nick is long enough to be under the mouse in the middle of an option. */
const NICK = 'on-call-for-the-databases';

export async function play(world) {
  const anna = await world.person('anna');
  await anna.join(world.node.address, '#team');
  const colleague = await world.guest(NICK, '#team');
  await world.guest('dora', '#other');
  await anna.hasPeople(2);
  const { page } = anna;
  let people = 2;
  const addMember = async () => {
    people += 1;
    const guest = await world.guest(`guest${people}`, '#team');
    await anna.hasPeople(people);
    return guest;
  };
  // A response of the server redraws these lists in the same way as input does.
  const redraw = (field) => () => page.ask((id) => document.querySelector(id).dispatchEvent(new Event('input', { bubbles: true })), field);

  const member = await addMember();
  await anna.say('deploying');
  const msgid = await page.until('the message is stored', () => document.querySelector('.row.self[data-msgid]')?.dataset.msgid);
  const react = (client) => {
    client.send('CAP REQ message-tags');
    client.send(`@+draft/reply=${msgid};+draft/react=ok TAGMSG #team`);
  };
  react(colleague);
  await page.click('.reaction', async () => {
    react(member);
    await reads(anna, '.reaction', 'ok2');
  });
  await reads(anna, '.reaction[aria-pressed="true"]', 'ok3');

  await page.click('#say');
  await page.type('@on');
  await page.click('#mentions .option', addMember);
  await hasDraft(anna, `@${NICK} `);

  await page.click(`.person[data-nick="${NICK}"]`);
  await page.click('#person-ranks button:last-child', addMember);
  await colleague.hears(/ MODE #team \+v on-call/);

  await page.click('#open-switcher');
  await page.write('#switcher-query', NICK);
  await reads(anna, '#switcher-options .option-name', NICK);
  await page.click('#switcher-options .option', redraw('#switcher-query'));
  await reads(anna, '#talk-name', NICK);

  await page.click('#open-browse');
  await page.write('#browse-query', 'other');
  await page.click('#browse-list .option', redraw('#browse-query'));
  await anna.isIn('#other');
}
