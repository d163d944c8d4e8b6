// Tests sharing files: attaching them, their previews, and the isolation of uploaded content.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';

import { register } from '../account.mjs';
import { createFile, dropFiles, enableFiles, fetchAs, hasAttachments, hasImages, paste, pickFiles } from '../files.mjs';
import { becomes, hasDraft, reads } from '../messages.mjs';
import { review } from '../review.mjs';
import { until } from '../wait.mjs';

export const name = 'files';
export const title = 'files are pasted, dropped and picked, load in place from the own origin, and never run';

const CHANNEL = '#files';
const MISSING_PATH = `files/${'0'.repeat(32)}/gone.png`;

export async function play(world) {
  await enableFiles(world, { files: { maxFileSize: '1Mi' } });
  const anna = await world.joined('anna', CHANNEL);
  const bert = await world.joined('bert', CHANNEL, { width: 360, height: 740, phone: true });
  const irc = await world.guest('carl', CHANNEL);
  for (const { page } of [anna, bert]) page.tolerate(new RegExp(`404.*${MISSING_PATH}`));
  await paste(anna, { chart: 'Disk' });
  await reads(anna, '#attachment-note', 'Guests cannot share files. Type /login to sign in.');
  await register(anna);

  await bert.page.ask(recordRowHeights);
  const url = await sendWhileUploading(world, anna, irc);
  irc.send(`PRIVMSG ${CHANNEL} :${url.split('#')[0]} ${world.node.address}${MISSING_PATH}`);
  await reads(bert, '.file[data-status="deleted"]', 'gone.png Deleted or private');
  await hasImages(bert, 2);
  await shareActiveContent(world, anna, bert);
  const heights = await bert.page.ask(() => [...window.rowHeights].map(([row, first]) => row.offsetHeight - first));
  assert.deepEqual(heights, [0, 0, 0], 'no message has changed its height since it appeared');
  await review(world, bert, 'phone');

  await linkToOtherHost(bert, irc, url);
  await retryImage(bert, irc, url);
  await pasteText(anna, irc);
  await recoverFromFailures(world, anna);
}

/** Runs in the page. Records the height of each new message, before any of its files can have loaded. */
function recordRowHeights() {
  window.rowHeights = new Map();
  const record = () => {
    for (const row of document.querySelectorAll('.row.message')) {
      if (!window.rowHeights.has(row)) window.rowHeights.set(row, row.offsetHeight);
    }
  };
  new MutationObserver(record).observe(document.getElementById('rows'), { childList: true });
}

/** Sends a screenshot, and switches the conversation before the upload finishes. Returns the screenshot's URL. */
async function sendWhileUploading(world, anna, irc) {
  await world.node.halt();
  await paste(anna, { chart: 'Cancelled' });
  await anna.enter('look');
  await paste(anna, { chart: 'Disk' });
  await reads(anna, '#attachment-note', 'The message has changed, so it was not sent. Send it when you are ready.');
  await anna.page.click('.attachment .remove');
  await hasAttachments(anna, 'uploading');
  await anna.enter('look');
  await review(world, anna, 'uploading');
  await anna.page.click('.person[data-nick="carl"]');
  await anna.page.click('#person-ranks button');
  await hasAttachments(anna);
  await anna.page.write('#say', 'another draft');
  world.node.go();
  const url = (await irc.hears(/PRIVMSG #files :?http.*#880x320$/)).match(/http\S+/)[0];
  await hasDraft(anna, 'another draft');
  await anna.openConversation(CHANNEL);
  await hasDraft(anna, '');
  await anna.shows([`look\n${url}`], 'after the upload');
  await anna.allAcknowledged();
  await anna.page.press('ArrowUp');
  await anna.page.type(' here');
  await anna.page.press('Enter');
  await anna.sees(`look here\n${url}`);
  await anna.allAcknowledged();
  return url;
}

async function shareActiveContent(world, anna, bert) {
  const script = '<script>localStorage.hasRun = true</script>';
  const html = createFile(world, 'تقرير.html', script);
  const svg = createFile(world, 'logo.svg', `<svg xmlns="http://www.w3.org/2000/svg">${script}</svg>`);
  await dropFiles(anna, html, svg);
  await hasAttachments(anna, 'uploaded', 'uploaded');
  await anna.page.reload();
  await anna.online();
  await hasAttachments(anna, 'uploaded', 'uploaded');
  await anna.page.click('#send');
  await reads(bert, '.row:last-child .file', 'تقرير.html HTML · 43 bytes', 'logo.svg SVG · 89 bytes');
  const downloads = await bert.page.allowDownloads();
  for (const file of ['تقرير.html', 'logo.svg']) {
    await bert.page.click(`.file[title="${file}"]`);
    await until(`${file} is downloaded`, () => fs.readdirSync(downloads).includes(file));
  }
  assert.equal(await bert.page.ask(() => localStorage.hasRun), undefined);
}

/** Links to an existing and a missing file under another host, as the messages of a moved room do. */
async function linkToOtherHost(bert, irc, url) {
  const requests = [];
  const server = http.createServer((request, response) => {
    requests.push(request.url);
    response.end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  try {
    const other = `http://127.0.0.1:${server.address().port}`;
    const { origin, pathname } = new URL(url);
    irc.send(`PRIVMSG ${CHANNEL} :${other}/${MISSING_PATH} ${other}${pathname}`);
    await hasImages(bert, 3);
    const read = () => [...document.querySelectorAll('.row:last-child a')].map(({ href }) => href);
    await becomes(bert, 'the links', [`${other}/${MISSING_PATH}`, origin + pathname], read);
    assert.deepEqual(requests, []);
  } finally {
    server.close();
  }
}

/** Fails the download of an image once, while the request for its name and size succeeds. */
async function retryImage(bert, irc, url) {
  const { page } = bert;
  page.tolerate(/503.*retried\.png/);
  await page.ask(() => {
    const original = setTimeout;
    const retryIntervalMs = 15_000;
    window.setTimeout = (callback, delay) => original(callback, delay === retryIntervalMs ? 100 : delay);
  });
  await page.call('Fetch.enable', { patterns: [{ urlPattern: '*retried.png*', resourceType: 'Image' }] });
  const paused = page.nextEvent('Fetch.requestPaused');
  irc.send(`PRIVMSG ${CHANNEL} :${new URL('retried.png', url)}`);
  await page.call('Fetch.fulfillRequest', { requestId: (await paused).requestId, responseCode: 503 });
  await page.call('Fetch.disable');
  await hasImages(bert, 4);
}

async function pasteText(anna, irc) {
  await paste(anna, { text: 'cell', chart: 'Picture of the cell' });
  await hasDraft(anna, 'cell');
  await hasAttachments(anna);
  const log = 'größer\n'.repeat(300);
  await paste(anna, { text: log });
  await anna.page.click('#attach-text');
  await hasDraft(anna, 'cell');
  await anna.page.press('Enter');
  const [url] = (await irc.hears(/pasted-text\.txt$/)).match(/http\S+/);
  assert.equal(await (await fetchAs('anna', url)).text(), log);
}

async function recoverFromFailures(world, anna) {
  const { page } = anna;
  await page.call('Network.enable');
  await page.call('Network.setBlockedURLs', { urls: ['*/files'] });
  await pickFiles(anna, createFile(world, 'core', Buffer.alloc(2 << 20)), createFile(world, 'notes.txt', 'notes'));
  await hasAttachments(anna, 'failed', 'failed');
  await review(world, anna, 'failed');
  await page.call('Network.setBlockedURLs', { urls: [] });
  await page.click('.retry:not([hidden])');
  await reads(anna, '.attachment .file-detail', 'The file is too large: 2 MiB, the limit is 1 MiB.', '5 bytes');
}
