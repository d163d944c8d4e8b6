// Scenario helpers that paste, drop and pick files.

import fs from 'node:fs';
import path from 'node:path';

import { PASSWORD } from './account.mjs';
import { becomes, push, withoutRateLimit } from './messages.mjs';

/** Restarts the chat node with file uploads turned on. */
export function enableFiles(world, { files, ...config } = {}) {
  return withoutRateLimit(world, { ...config, files: { publicUrl: world.node.address, ...files } });
}

/** Writes a file for a user to upload, and returns its path. */
export function createFile(world, name, content) {
  const file = path.join(world.node.folder, name);
  fs.writeFileSync(file, content);
  return file;
}

export async function dropFiles({ page }, ...files) {
  const point = await page.locate('#log');
  const data = { items: [], files, dragOperationsMask: 1 };
  for (const type of ['dragEnter', 'dragOver', 'drop']) await page.call('Input.dispatchDragEvent', { type, data, ...point });
}

export async function pickFiles(person, ...files) {
  const { page } = person;
  await page.call('Page.setInterceptFileChooserDialog', { enabled: true });
  const opened = page.nextEvent('Page.fileChooserOpened');
  await push(person, '#attach');
  await page.call('DOM.setFileInputFiles', { files, backendNodeId: (await opened).backendNodeId });
}

/** Pastes a text, a screenshot of a chart with the title `chart`, or both, through the browser's clipboard. */
export async function paste({ page }, { text, chart }) {
  await page.click('#say');
  const png = chart && (await page.ask(drawChart, chart));
  await page.ask(writeClipboard, { text, png });
  await page.press('v');
}

/** Waits until the attachments of the draft have these statuses. */
export function hasAttachments(person, ...statuses) {
  const read = () => [...document.querySelectorAll('.attachment')].map(({ dataset }) => dataset.status);
  return becomes(person, 'the attachments', statuses, read);
}

export function hasImages(person, count) {
  return becomes(person, 'the number of images', count, () => document.querySelectorAll('.file img.loaded').length);
}

/** Runs in the page. */
function writeClipboard({ text, png }) {
  const blobs = [];
  if (text) blobs.push(new Blob([text], { type: 'text/plain' }));
  if (png) blobs.push(new Blob([Uint8Array.from(atob(png), (byte) => byte.charCodeAt(0))], { type: 'image/png' }));
  return navigator.clipboard.write([new ClipboardItem(Object.fromEntries(blobs.map((blob) => [blob.type, blob])))]);
}

/** Runs in the page. Returns a dashboard panel with a rising curve, as a PNG in Base64. */
function drawChart(title) {
  const canvas = Object.assign(document.createElement('canvas'), { width: 880, height: 320 });
  const context = canvas.getContext('2d');
  const yOf = (percent) => 290 - 2.1 * percent;
  context.fillStyle = '#181b1f';
  context.fillRect(0, 0, canvas.width, canvas.height);
  context.fillStyle = '#ccccdc';
  context.font = 'bold 24px sans-serif';
  context.fillText(title, 24, 42);
  context.font = '20px sans-serif';
  context.textAlign = 'right';
  for (const percent of [0, 50, 100]) {
    context.fillText(`${percent}%`, 82, yOf(percent) + 7);
    context.fillRect(96, yOf(percent), 760, 0.4);
  }
  for (let step = 0; step <= 95; step += 1) {
    const percent = step < 48 ? 20 + (step % 8) : 27 + (step - 48) * 1.5 + Math.sin(step);
    context.lineTo(96 + step * 8, yOf(percent));
  }
  Object.assign(context, { strokeStyle: '#ff9830', fillStyle: '#ff983030', lineWidth: 4 });
  context.stroke();
  context.lineTo(856, yOf(0));
  context.lineTo(96, yOf(0));
  context.fill();
  return canvas.toDataURL().split(',')[1];
}

/** Requests a file as a script does, with the password of an account. */
export function fetchAs(account, url, method = 'GET') {
  return fetch(url, { method, headers: { Authorization: `Basic ${btoa(`${account}:${PASSWORD}`)}` } });
}
