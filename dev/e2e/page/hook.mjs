// Scenario helpers that declare an incoming webhook and post to it.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';

import { PATIENCE_MS } from './wait.mjs';

const TOKEN = 'page-test-token-0123456789abcdef';

/** Writes the token file of the hook `alertmanager`, and returns the hook's entry for the node's configuration. */
export function declareHook(world, channel) {
  const tokenFile = path.join(world.node.folder, 'hook-token');
  fs.writeFileSync(tokenFile, TOKEN);
  return { name: 'alertmanager', channel, tokenFile };
}

export async function postToHook(world, payload) {
  const response = await fetch(`${world.node.address}hooks/${TOKEN}`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(payload),
    signal: AbortSignal.timeout(PATIENCE_MS),
  });
  assert.deepEqual([response.status, await response.text()], [200, 'ok']);
}

/** Posts the payload of Alertmanager's Slack receiver, with its default title. */
export function postAlert(world, status) {
  const title = `[${status === 'firing' ? 'FIRING:1' : 'RESOLVED'}] DiskFull (db-1 critical)`;
  const link = 'http://alertmanager.example.org:9093/#/alerts?receiver=chat';
  const attachment = {
    title,
    title_link: link,
    text: 'The volume `pg_wal` of *db-1* is 99% full.',
    fallback: `${title} | ${link}`,
    callback_id: '',
    footer: '',
    color: status === 'firing' ? 'danger' : 'good',
    mrkdwn_in: ['fallback', 'pretext', 'text'],
  };
  return postToHook(world, { username: 'AlertManager', attachments: [attachment] });
}
