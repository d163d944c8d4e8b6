// People sign in at an identity provider, which gives them their nick.

import fs from 'node:fs';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';

import { CLIENT, IdentityProvider } from '../identity-provider.mjs';
import { copyLink, reads } from '../messages.mjs';
import { until } from '../wait.mjs';

export const name = 'identity-provider';
export const title = 'an identity provider signs people in on the page';

const CHANNEL = '#company';
/** Longer than the room keeps a session. */
const NIGHT_MS = 5_000;

export async function play(world) {
  const provider = await IdentityProvider.start(world.node.address);
  try {
    await signIn(world, provider);
  } finally {
    provider.close();
  }
}

async function signIn(world, { issuer }) {
  await world.node.stop('SIGTERM');
  const secret = path.join(world.node.folder, 'client-secret');
  fs.writeFileSync(secret, `${CLIENT.secret}\n`);
  const oidc = { issuer, clientId: CLIENT.id, clientSecretFile: secret, scopes: ['groups'] };
  const config = (group) => ({
    accounts: { oidc: { ...oidc, allow: [{ domains: ['example.org'], claims: { groups: [group] } }] }, required: true },
    resumeWindow: '3s',
  });
  await world.node.start(config('staff'));

  const stranger = await world.person('stranger');
  await stranger.visit(world.node.address);
  await signInAs(stranger, 'annika@other.example');
  await stranger.isAtDoor('does not admit you');

  const anna = await world.person('annika');
  await anna.visit(world.node.address);
  await anna.page.write('#channels', CHANNEL);
  await world.picture(anna, 'login');
  await signInAs(anna, 'annika');
  await anna.online();
  await anna.isIn(CHANNEL);
  await anna.say('signed in');
  await world.picture(anna, 'signed-in');
  await anna.page.reload();
  await anna.online();
  await anna.sees('signed in');

  // A link to a message survives the round trip to the provider.
  const colleague = await world.person('carl');
  await colleague.visit(await copyLink(anna, 'signed in'));
  await signInAs(colleague, 'carl');
  await reads(colleague, '[data-found] .text', 'signed in');

  // Her session ends overnight, and she does not need the provider to return.
  await anna.page.closeTab();
  await setTimeout(NIGHT_MS);
  const tomorrow = await world.newTab(anna);
  await tomorrow.isIn(CHANNEL);
  await tomorrow.say('the same person');
  await tomorrow.allAcknowledged();

  // A rule that she does not meet sends her to the login form, until it is taken back.
  const reload = (group) => fs.writeFileSync(path.join(world.node.folder, 'node.yaml'), JSON.stringify(config(group)));
  const reloads = () => world.node.log.split('reloaded the changed').length - 1;
  reload('board');
  await tomorrow.isAtDoor('sign-in has ended');
  reload('staff');
  await until('the node has reloaded its file twice', () => reloads() === 2);
  await tomorrow.page.click('#provider-button');
  await tomorrow.online();

  // The provider still knows her, but the code of somebody else is worth nothing.
  const other = await world.person('other');
  await other.page.go(`${world.node.address}?code=stolen&state=guessed`);
  await other.isAtDoor('begun in another tab');
}

async function signInAs({ page }, name) {
  await page.click('#provider-button');
  await page.until('the provider asks for a name', () => document.getElementById('name') !== null);
  await page.write('#name', name);
  await page.click('#go');
  await page.until('the browser is back', () => document.getElementById('door') !== null);
}
