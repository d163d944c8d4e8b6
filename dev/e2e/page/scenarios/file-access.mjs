// Tests who can open a file in a browser: from the chat, and through a link from an IRC client.

import assert from 'node:assert/strict';

import { PASSWORD, register, registered } from '../account.mjs';
import { createFile, enableFiles, hasAttachments, hasImages, paste, pickFiles } from '../files.mjs';
import { reads } from '../messages.mjs';

export const name = 'file-access';
export const title = 'a link to a file leads through the sign-in, and stops working for a kicked user';

const CHANNEL = '#private';
/** A tab that shows a file requests an icon, which the node does not have. */
const MISSING_ICON = /favicon\.ico/;

export async function play(world) {
  await enableFiles(world);
  const anna = await world.joined('anna', CHANNEL);
  const bert = await world.joined('bert', CHANNEL);
  const irc = await registered(world, 'carl', CHANNEL);
  await register(anna);
  await paste(anna, { chart: 'Disk' });
  await hasAttachments(anna, 'uploaded');
  await anna.page.click('#send');
  const [url] = (await irc.hears(/http.*#880x320$/)).match(/http\S+/);
  await hasImages(bert, 1);

  // A reload replaces the token, and with it the cookie.
  await bert.page.reload();
  await hasImages(bert, 1);
  assert.equal(await bert.page.ask(() => document.cookie), '');
  const tab = await world.blankTab(bert);
  tab.page.tolerate(MISSING_ICON);
  await tab.page.go(url);
  await showsImage(tab);

  await openFromIrcClient(world, url);
  await openAsOutsider(world, url);
  await playVideo(world, anna, irc);

  await anna.say('/kick bert');
  await irc.hears(/ KICK /);
  tab.page.tolerate(/404/);
  await tab.page.go(url.split('#')[0]);
  await reads(tab, 'body', 'This file does not exist, was deleted, or was not shared with you.\n');
}

function showsImage({ page }) {
  return page.until('the image is shown', () => document.contentType === 'image/png' && document.images[0]?.naturalWidth === 880);
}

async function openFromIrcClient(world, url) {
  const carl = await world.person('carl');
  carl.page.tolerate(MISSING_ICON);
  await carl.visit(url);
  await reads(carl, '#door-lead', 'Sign in to open the file.');
  assert.doesNotMatch(await carl.page.ask(() => document.getElementById('channels').value), /880/);
  await carl.page.write('#nick', 'carl');
  await carl.page.write('#password', PASSWORD);
  const opened = carl.page.nextEvent('Page.loadEventFired');
  await carl.page.click('#enter-button');
  await opened;
  await showsImage(carl);
}

async function openAsOutsider(world, url) {
  const dora = await world.person('dora');
  dora.page.tolerate(/404.*\/files\//);
  await dora.visit(url);
  await dora.fillDoor('#lobby');
  await dora.isTold('The linked file cannot be opened. It was deleted, or is in a conversation that you are not in.');
}

/** The browser's player requests the file a second time, from the sandbox. */
async function playVideo(world, anna, irc) {
  await pickFiles(anna, createFile(world, 'clip.webm', Buffer.from(await anna.page.ask(recordVideo))));
  await hasAttachments(anna, 'uploaded');
  await anna.page.click('#send');
  const [url] = (await irc.hears(/clip\.webm$/)).match(/http\S+/);
  const tab = await world.blankTab(anna);
  tab.page.tolerate(MISSING_ICON);
  await tab.page.go(url);
  await tab.page.until('the video has loaded', () => document.querySelector('video')?.videoWidth === 64);
}

/** Runs in the page. Returns the bytes of a short WebM video. */
async function recordVideo() {
  const canvas = Object.assign(document.createElement('canvas'), { width: 64, height: 64 });
  const recorder = new MediaRecorder(canvas.captureStream(), { mimeType: 'video/webm' });
  const timer = setInterval(() => canvas.getContext('2d').fillRect(0, 0, 64 * Math.random(), 64), 20);
  const chunks = [];
  recorder.start(100);
  await new Promise((resolve) => {
    recorder.ondataavailable = ({ data }) => data.size > 0 && chunks.push(data) >= 3 && resolve();
  });
  clearInterval(timer);
  recorder.stop();
  return [...new Uint8Array(await new Blob(chunks).arrayBuffer())];
}
