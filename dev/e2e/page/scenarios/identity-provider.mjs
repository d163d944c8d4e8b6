// People sign in at an identity provider, which gives them their nick.

import fs from 'node:fs';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';

import { CLIENT, IdentityProvider } from '../identity-provider.mjs';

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
  const oidc = { issuer, clientId: CLIENT.id, clientSecretFile: secret };
  await world.node.start({ accounts: { oidc, required: true }, resumeWindow: '3s' });

  const anna = await world.person('annika');
  await anna.visit(world.node.address);
  await anna.page.write('#channels', CHANNEL);
  await world.picture(anna, 'login');
  await anna.page.click('#provider-button');
  await anna.page.until('the provider asks for a name', () => document.getElementById('name') !== null);
  await anna.page.write('#name', 'annika');
  await anna.page.click('#go');
  await anna.online();
  await anna.isIn(CHANNEL);
  await anna.say('signed in');
  await world.picture(anna, 'signed-in');
  await anna.page.reload();
  await anna.online();
  await anna.sees('signed in');

  // Her session ends overnight, and she does not need the provider to return.
  await anna.page.closeTab();
  await setTimeout(NIGHT_MS);
  const tomorrow = await world.newTab(anna);
  await tomorrow.isIn(CHANNEL);
  await tomorrow.say('the same person');
  await tomorrow.allAcknowledged();

  // The provider still knows her, but the code of somebody else is worth nothing.
  const other = await world.person('other');
  await other.page.go(`${world.node.address}?code=stolen&state=guessed`);
  await other.page.until('the page rejects a sign-in that it has not begun', () =>
    document.getElementById('door-error').textContent.includes('begun in another tab'),
  );
}
