// Reserves loopback addresses for the test, as `chat-node/harness/` does for the tests in Rust. A node that
// restarts needs its old port again, so no other process may take it in the meantime.

import { randomInt } from 'node:crypto';
import dgram from 'node:dgram';

/**
 * UDP port that a test process binds to mark its address as taken; the reserved ports follow it.
 * All tests must use the same.
 */
const MARK = 23_400;
const MAX_DRAWS = 100;

let holding = null;
let port = MARK;

/** Reserves an `IP:PORT` until this process ends. */
export async function reserve() {
  holding ??= hold();
  port += 1;
  const reserved = port;
  const { address } = (await holding).address();
  return `${address}:${reserved}`;
}

/** Binds the marker on a random free address; returns the socket. */
async function hold() {
  for (let draw = 0; draw < MAX_DRAWS; draw += 1) {
    const mark = await bind(`127.${randomInt(1, 255)}.${randomInt(256)}.${randomInt(1, 255)}`);
    if (mark) return mark.unref();
  }
  throw new Error(`cannot reserve an address in 127.0.0.0/8: UDP port ${MARK} is in use on all of them`);
}

function bind(address) {
  const socket = dgram.createSocket('udp4');
  return new Promise((resolve, reject) => {
    socket.once('error', (error) => {
      socket.close();
      if (error.code === 'EADDRINUSE') resolve(null);
      else reject(error);
    });
    socket.bind(MARK, address, () => resolve(socket));
  });
}
