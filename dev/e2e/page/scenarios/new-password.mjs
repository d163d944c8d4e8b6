// Tests changing an account's password in one tab while other tabs and devices are signed in.

import { PASSWORD, registered, signIn, submitPassword } from '../account.mjs';

export const name = 'new-password';
export const title = 'a new password sends the other devices to the login form, which says why';

const CHANNEL = '#passwords';
const NEW_PASSWORD = 'battery-staple';

export async function play(world) {
  const bert = await registered(world, 'bert', CHANNEL);
  await registered(world, 'ada', CHANNEL);
  const desk = await signIn(world, 'ada', { channels: CHANNEL });
  const beside = await world.newTab(desk);
  await beside.isIn(CHANNEL);
  const phone = await signIn(world, 'ada', { channels: CHANNEL });
  await phone.isIn(CHANNEL);

  await desk.say(`/quote NS PASSWD ${NEW_PASSWORD}`);
  await phone.isAtDoor('The password of your account has changed: sign in again.');
  await beside.isAtDoor('The password of your account has changed: sign in again.');
  await world.picture(phone, 'login');
  await phone.page.reload();
  await phone.isAtDoor('Your sign-in has ended');
  await submitPassword(phone, NEW_PASSWORD);
  await phone.isIn(CHANNEL);

  // The browser that changed the password stays signed in to the same account.
  await desk.say(`/quote NS IDENTIFY bert ${PASSWORD}`);
  await desk.openConversation('*');
  await desk.isTold('You are signed in to another account');
  await desk.openConversation(CHANNEL);
  await desk.say('still here');
  await bert.hears(/^:ada!\S+ PRIVMSG \S+ :still here/);
  await beside.page.reload();
  await beside.isIn(CHANNEL);
  await beside.sees('still here');
}
