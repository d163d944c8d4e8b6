// Tests the direct conversation with a user whose nick differs from the name of her account.

import { register, registered, signIn } from '../account.mjs';
import { hasMessages, reads } from '../messages.mjs';

export const name = 'renamed-account';
export const title = 'all nicks of an account share one direct conversation';

const DIRECT_TABS = '.tab-name[data-key^="gia"] .tab-label';

export async function play(world) {
  const gia = await registered(world, 'gia', '#ops');
  gia.send('NICK gia_oncall');
  await gia.hears(/ NICK /);
  const ben = await world.joined('ben', '#lobby');
  await register(ben);
  await ben.say('/msg gia are you there?');
  await gia.hears(/are you there/);
  gia.send('PRIVMSG ben :on call');
  await hasMessages(ben, 'are you there?', 'on call');

  // Without a common channel, only the history reveals whose nick this is.
  await ben.say('/msg gia_oncall thanks');
  await hasMessages(ben, 'are you there?', 'on call', 'thanks');
  await reads(ben, DIRECT_TABS, 'gia');

  await ben.openConversation('#lobby');
  gia.send('PRIVMSG ben :resolved');
  await reads(ben, '.tab-name[data-key="gia"] .badge', '1');
  const laptop = await signIn(world, 'ben');
  await reads(laptop, DIRECT_TABS, 'gia');
  await reads(laptop, '.tab-name[data-key="gia"] .badge', '1');
}
