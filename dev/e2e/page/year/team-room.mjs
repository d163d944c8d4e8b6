// Configures a chat node like the room in manifests/examples/team.yaml, and posts to its hook.

import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import { text as readText } from 'node:stream/consumers';

import { parse } from 'yaml';

import { PASSWORD } from '../account.mjs';
import { PATIENCE_MS } from '../wait.mjs';
import { ACCOUNTS } from './texts.mjs';

/** @import { ChatNode } from '../chat-node.mjs' */

const EXAMPLE = new URL('../../../../manifests/examples/team.yaml', import.meta.url);
const HOOK_TOKEN = 'year-benchmark-token-0123456789';
const MAX_CONCURRENT_POSTS = 100;

const agent = new http.Agent({ keepAlive: true, maxSockets: MAX_CONCURRENT_POSTS });

/**
 * Writes the files that replace the example's Secrets, and returns the node's configuration. The log and the uploaded
 * files are in the data directory.
 * @param {ChatNode} node
 */
export function configureTeamRoom(node) {
  const { metadata, spec } = parse(fs.readFileSync(EXAMPLE, 'utf8'));
  const { hooks, ...chat } = spec.chat;
  delete chat.accounts;
  const { commandBurst, commandsPerSecond, maxConnectionsPerAddress } = spec.node;

  const directory = path.join(node.folder, 'accounts');
  fs.mkdirSync(directory);
  for (const { nick } of ACCOUNTS) fs.writeFileSync(path.join(directory, nick), PASSWORD);
  const tokenFile = path.join(node.folder, 'hook-token');
  fs.writeFileSync(tokenFile, HOOK_TOKEN);

  return {
    network: metadata.name,
    limits: { commandBurst, commandsPerSecond, maxConnectionsPerAddress },
    chat,
    accounts: { directory },
    hooks: [{ ...hooks[0], tokenFile }],
    files: { publicUrl: spec.files.publicUrl },
    push: spec.push,
  };
}

/**
 * Posts to the hook, and waits until the message is committed. `fetch` would need several times the CPU time.
 * @param {ChatNode} node
 * @param {object} payload
 */
export async function postAlert(node, payload) {
  const options = { ...node.web, agent, method: 'POST', path: `/hooks/${HOOK_TOKEN}`, timeout: PATIENCE_MS };
  /** @type {http.IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    const request = http.request(options, resolve).on('error', reject);
    request.on('timeout', () => request.destroy(new Error('the hook did not respond in time')));
    request.end(JSON.stringify(payload));
  });
  if (response.statusCode !== 200) {
    throw new Error(`the hook rejected an alert with status ${response.statusCode}: ${await readText(response)}`);
  }
  response.resume();
}
