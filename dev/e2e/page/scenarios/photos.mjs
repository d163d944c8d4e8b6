// Tests what happens to an image between its sender and its readers: its preparation, a late message, and a transcript
// after the room has moved.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';

import { LOCATION, withJpegMetadata, withPngMetadata } from '../../../../chat-node/web/tests/sample-images.js';
import { register } from '../account.mjs';
import { createFile, dropFiles, enableFiles, fetchAs, hasAttachments, hasImages, paste, pickFiles } from '../files.mjs';
import { declareHook, postAlert } from '../hook.mjs';
import { becomes, push, reads } from '../messages.mjs';
import { review } from '../review.mjs';
import { until } from '../wait.mjs';

export const name = 'photos';
export const title = 'photos lose their size and location, screenshots stay sharp, and links survive delays and moves';

const CHANNEL = '#photos';
const OLD_URL = 'https://old.example';
/** The EXIF orientation of a photo that is displayed after a clockwise quarter turn. */
const TURNED = 6;

export async function play(world) {
  const room = { chat: { channels: [{ name: CHANNEL }] }, hooks: [declareHook(world, CHANNEL)] };
  await enableFiles(world, { ...room, files: { publicUrl: OLD_URL, cleanupInterval: '3s' } });
  const anna = await world.joined('anna', '#inc', { width: 360, height: 740, phone: true });
  const bert = await world.joined('bert', '#inc');
  for (const { page } of [anna, bert]) {
    page.tolerate(/404.*\/files\//);
    page.tolerateOutages();
  }
  await register(anna);
  await sendAfterCleanup(world, anna, bert);

  await enableFiles(world, { ...room, files: { maxFileSize: '1Mi' } });
  for (const person of [anna, bert]) {
    await person.page.reload();
    await person.online();
  }
  await followMove(world, anna, bert);
  await shareImages(world, anna, bert);
  await chooseOriginal(world, anna);

  await anna.say(`/join ${CHANNEL}`);
  await anna.isIn(CHANNEL);
  for (const status of ['firing', 'resolved']) await postAlert(world, status);
  const opacities = () => [...document.querySelectorAll('.hook time')].map((time) => getComputedStyle(time).opacity);
  await becomes(anna, 'the opacity of the alerts’ times', ['1', '1'], opacities);
  await review(world, anna, 'alerts');
}

async function sendAfterCleanup(world, anna, bert) {
  await paste(anna, { chart: 'Disk' });
  await hasAttachments(anna, 'uploaded');
  const url = await anna.page.until('the thumbnail exists', () => document.querySelector('.thumbnail img')?.src);
  await until('the file is deleted', async () => (await fetchAs('anna', url, 'HEAD')).status === 404);
  await push(anna, '#send');
  for (const person of [anna, bert]) await hasImages(person, 1);
  await anna.allAcknowledged();
  const path = await bert.page.ask(() => new URL(document.querySelector('.file').href).pathname);
  await anna.say(`see ${OLD_URL}${path} above`);
  await anna.say('/topic Disk full');
  await anna.say('/topic Resolved');
  await bert.isTold('set the topic: Resolved');
  await world.picture(bert, 'late');
}

async function followMove(world, anna, bert) {
  await reads(bert, '.topic-change p', 'anna set the topic: Disk full', 'anna set the topic: Resolved');
  const origins = () => [...document.querySelectorAll('.message a')].map(({ origin }) => origin);
  await becomes(bert, 'the links', Array(3).fill(new URL(world.node.address).origin), origins);

  await push(anna, '.topic-change p');
  await push(anna, '#tool-more');
  await push(anna, '#message-menu [data-action="delete"]');
  await push(anna, '#delete-confirm');
  await reads(bert, '.topic-change p', 'anna set the topic: Resolved');

  const downloads = await bert.page.allowDownloads();
  await push(bert, '#open-transcript');
  await push(bert, '#transcript-download');
  const file = await until('the transcript is saved', () => fs.readdirSync(downloads).find((each) => each.endsWith('.md')));
  const markdown = fs.readFileSync(path.join(downloads, file), 'utf8');
  assert.ok(markdown.includes(`> ![image.png](<${world.node.address}files/`), markdown);
  assert.match(markdown, /anna set the topic\n\n> Resolved\n/);
  assert.doesNotMatch(markdown, /old\.example|Disk full/);
  await bert.page.press('Escape');
}

async function shareImages(world, anna, bert) {
  const draw = async (...args) => Buffer.from(await anna.page.ask(drawImage, ...args), 'base64');
  const phoneScreen = await draw('text', 1290, 2796, 'image/jpeg');
  const desktopScreen = await draw('text', 2880, 1800, 'image/png');
  const files = {
    'large.jpg': withJpegMetadata(await draw('noise', 3200, 2400, 'image/jpeg'), TURNED),
    'small.jpg': withJpegMetadata(await draw('noise', 400, 300, 'image/jpeg'), TURNED),
    'pasted.png': await draw('noise', 1800, 1350, 'image/png'),
    'phone.jpg': phoneScreen,
    'desktop.png': withPngMetadata(desktopScreen),
  };
  assert.ok(files['large.jpg'].length > 1 << 20, 'the photo exceeds the upload limit');
  await pickFiles(anna, ...Object.entries(files).map(([file, bytes]) => createFile(world, file, bytes)));
  await hasAttachments(anna, ...Array(5).fill('uploaded'));
  await review(world, anna, 'attached');
  await push(anna, '#send');

  const read = () =>
    [...document.querySelectorAll('.row:last-child .file img.loaded')].map(
      ({ src, naturalWidth, naturalHeight }) => `${src.split('/').at(-1)} ${naturalWidth}x${naturalHeight}`,
    );
  const expected = [
    'large.jpg 1200x1600',
    'small.jpg 300x400',
    'pasted.jpg 1600x1200',
    'phone.jpg 1290x2796',
    'desktop.png 2880x1800',
  ];
  await becomes(bert, 'the images', expected, read);
  await world.picture(bert, 'images');
  const urls = await bert.page.ask(() => [...document.querySelectorAll('.row:last-child .file')].map(({ href }) => href));
  const stored = await Promise.all(urls.map(download));
  assert.ok(stored[3].equals(phoneScreen) && stored[4].equals(desktopScreen), 'the screenshots are unchanged');
  assert.equal(countLocations(world), 0);
}

async function chooseOriginal(world, anna) {
  await dropFiles(anna, createFile(world, 'IMG_1.HEIC', `\0\0\0\x18ftypheic${LOCATION}`));
  await hasAttachments(anna, 'failed');
  await review(world, anna, 'undecodable');
  assert.equal(countLocations(world), 0);
  await push(anna, '.attachment .original');
  await hasAttachments(anna, 'uploaded');
  assert.equal(countLocations(world), 1);
  await push(anna, '.attachment .remove');
}

async function download(url) {
  return Buffer.from(await (await fetchAs('anna', url)).arrayBuffer());
}

/** Returns how many of the server's stored files contain the location. */
function countLocations(world) {
  const storage = path.join(world.node.folder, 'data', 'files');
  const firstParts = fs.readdirSync(storage).map((id) => path.join(storage, id, '0'));
  return firstParts.filter((part) => fs.existsSync(part) && fs.readFileSync(part).includes(LOCATION)).length;
}

/** Runs in the page. Returns an image in Base64: lines of text like a screenshot, or shading and noise like a photo. */
function drawImage(content, width, height, type) {
  const canvas = Object.assign(document.createElement('canvas'), { width, height });
  const context = canvas.getContext('2d');
  if (content === 'text') {
    context.fillStyle = 'white';
    context.fillRect(0, 0, width, height);
    Object.assign(context, { fillStyle: 'black', font: '28px monospace' });
    for (let y = 60; y < height; y += 90) context.fillText(`${y} no space left on device`, 40, y);
  } else {
    const image = context.createImageData(width, height);
    for (let pixel = 0; pixel < width * height; pixel += 1) {
      const noise = Math.random() * 40;
      image.data[4 * pixel] = noise + (200 * (pixel % width)) / width;
      image.data[4 * pixel + 1] = noise + (200 * pixel) / width / height;
      image.data[4 * pixel + 2] = noise + 100;
      image.data[4 * pixel + 3] = 255;
    }
    context.putImageData(image, 0, 0);
  }
  return canvas.toDataURL(type, 0.92).split(',')[1];
}
