// A TCP relay between a page and the chat node, which can drop the node's data and close
// connections.

import net from 'node:net';

export class Relay {
  #server;
  #links = new Set();
  #silent = false;

  /** Listens on loopback and forwards every connection to `{ host, port }`. */
  static async to(address) {
    const relay = new Relay(address);
    await new Promise((resolve, reject) => {
      relay.#server.on('error', reject).listen(0, '127.0.0.1', resolve);
    });
    return relay;
  }

  constructor(address) {
    this.#server = net.createServer((near) => this.#join(near, net.connect(address)));
  }

  get address() {
    return `http://127.0.0.1:${this.#server.address().port}/`;
  }

  /** Drops all data from the node until `cut`. */
  swallowAnswers() {
    this.#silent = true;
  }

  /** Closes all connections; new ones work normally. */
  cut() {
    this.#silent = false;
    for (const link of this.#links) link.end();
  }

  close() {
    this.#server.close();
    this.cut();
  }

  #join(near, far) {
    const link = {
      end: () => {
        near.destroy();
        far.destroy();
        this.#links.delete(link);
      },
    };
    this.#links.add(link);
    for (const socket of [near, far]) socket.on('error', link.end).on('close', link.end);
    near.on('data', (bytes) => far.write(bytes));
    far.on('data', (bytes) => {
      if (!this.#silent) near.write(bytes);
    });
  }
}
