// Scenario helpers that sign in to an account from browsers and IRC clients.

import fs from 'node:fs';
import path from 'node:path';

import { IrcClient } from './irc-client.mjs';
import { until } from './wait.mjs';

export const PASSWORD = 'correct-horse';

/** Writes the files of managed accounts, and returns their directory. */
export function writeManagedAccounts(world, accounts) {
  const directory = path.join(world.node.folder, 'accounts');
  fs.mkdirSync(directory);
  for (const account of accounts) fs.writeFileSync(path.join(directory, account), PASSWORD);
  return directory;
}

/** Waits until a managed account exists. A node reads its account files in the background, after it is ready. */
export function waitForManagedAccount(world, account) {
  return until(`the node has loaded the account ${account}`, async () => {
    const client = new IrcClient(world.node.irc, account, PASSWORD);
    const isSignedIn = / 001 /.test(await client.hears(/ 001 |^ERROR /));
    if (isSignedIn) client.send('QUIT');
    await client.hears(/^ERROR /);
    client.close();
    return isSignedIn;
  });
}

/** Returns an IRC client that has joined a channel and registered its nick. */
export async function registered(world, nick, channel) {
  const client = await world.guest(nick, channel);
  client.send(`PRIVMSG NickServ :REGISTER ${PASSWORD}`);
  await client.hears(/ 900 /);
  return client;
}

/** Signs in with a fresh browser. Without `channels`, the form's suggested channels are left unchanged. */
export async function signIn(world, nick, { channels, address = world.node.address, display } = {}) {
  const person = await world.person(nick, display);
  await person.visit(address);
  await person.page.write('#nick', nick);
  if (channels) await person.page.write('#channels', channels);
  await submitPassword(person, PASSWORD);
  return person;
}

/** Submits the login form, and waits until the browser can sign in again without the password. */
export async function submitPassword(person, password) {
  await person.page.write('#password', password);
  await person.page.click('#enter-button');
  await person.page.until('the tab has a token', () => JSON.parse(sessionStorage['chatroom.session']).signInToken !== '');
  await person.online();
}

/** Fills in and submits the open account dialog. Omitted fields are left unchanged. */
export async function submitAccountForm({ page }, fields) {
  for (const [field, value] of Object.entries(fields)) await page.write(`#account-${field}`, value);
  await page.click('#account-submit');
}

/** Registers the nick of a guest with the form. */
export async function register(person, password = PASSWORD) {
  await person.say('/register');
  await submitAccountForm(person, { password, repeat: password });
  await person.isTold(`Your nick ${person.nick} is registered`);
}
