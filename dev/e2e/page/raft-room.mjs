// Starts a room of three chat nodes that replicate the log with Raft.

import { reserve } from './loopback.mjs';
import { until } from './wait.mjs';

const REQUEST_TIMEOUT_MS = 10_000;

/** Replaces `world.node` with the first of the nodes, and returns them once each is a voter in every shard. */
export async function startRaftRoom(world, config) {
  await world.node.stop('SIGTERM');
  const nodes = [world.addNode(), world.addNode(), world.addNode()];
  [world.node] = nodes;
  const peers = await Promise.all(nodes.map(reserve));
  const starting = nodes.map((node, index) =>
    node.start({
      ...config,
      listeners: { peer: { address: peers[index] } },
      log: { raft: { shards: 2, name: `chat-${index}`, advertise: peers[index], peers } },
    }),
  );
  await Promise.all([...starting, bootstrap(world.node)]);
  await until('all nodes are voters of every shard', async () => {
    const status = await readStatus(world.node);
    return status?.cluster?.groups.every(({ voters }) => voters.length === nodes.length);
  });
  return nodes;
}

async function bootstrap(node) {
  const member = await until('the node has a member ID', async () => (await readStatus(node))?.member);
  const options = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ member }) };
  await until('the room is bootstrapped', async () => (await callAdminApi(node, 'v1/found', options)) !== null);
}

async function readStatus(node) {
  return JSON.parse(await callAdminApi(node, 'v1/status'));
}

/** Returns the body of a successful response, or null. A node that is starting may not respond. */
async function callAdminApi({ adminAddress }, route, options = {}) {
  try {
    const response = await fetch(new URL(route, adminAddress), { ...options, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) });
    return response.ok ? await response.text() : null;
  } catch {
    return null;
  }
}
