// A TCP relay between a page and the chat node, which can drop data and close connections.

import net from 'node:net';

export class Relay {
  #server;
  #links = new Set();
  #silent = false;
  #isBlocked = false;
  /** The starts of the requests that will get no response, once each. */
  #requestsToSwallow = [];

  /** Listens on loopback and forwards every connection to `{ host, port }`. */
  static async to(address) {
    const relay = new Relay(address);
    await new Promise((resolve, reject) => {
      relay.#server.on('error', reject).listen(0, '127.0.0.1', resolve);
    });
    return relay;
  }

  constructor(address) {
    this.#server = net.createServer((near) => (this.#isBlocked ? near.destroy() : this.#join(near, net.connect(address))));
  }

  get address() {
    return `http://127.0.0.1:${this.#server.address().port}/`;
  }

  /** Drops all data from the node until `cut`. */
  swallowAnswers() {
    this.#silent = true;
  }

  /** Silences the next connection that sends a request with this start. */
  swallowRequest(start) {
    this.#requestsToSwallow.push(start);
  }

  /** Silences all connections without closing them, and also the given number of new WebSockets. */
  losePower(hangingWebSockets) {
    for (const link of this.#links) link.isDead = true;
    this.#requestsToSwallow = Array(hangingWebSockets).fill('GET /irc');
  }

  /** Closes all connections; new ones work normally. */
  cut() {
    this.#silent = false;
    for (const link of this.#links) link.end();
  }

  /** Closes all connections, and also new ones until `unblock`. */
  block() {
    this.#isBlocked = true;
    this.cut();
  }

  unblock() {
    this.#isBlocked = false;
  }

  close() {
    this.#server.close();
    this.cut();
  }

  #join(near, far) {
    const link = {
      isDead: false,
      end: () => {
        near.destroy();
        far.destroy();
        this.#links.delete(link);
      },
    };
    this.#links.add(link);
    const forwardClose = () => link.isDead || link.end();
    for (const socket of [near, far]) socket.on('error', forwardClose).on('close', forwardClose);
    near.on('data', (bytes) => {
      const index = this.#requestsToSwallow.findIndex((start) => String(bytes).startsWith(start));
      if (index >= 0) {
        this.#requestsToSwallow.splice(index, 1);
        link.isDead = true;
      }
      if (!link.isDead) far.write(bytes);
    });
    far.on('data', (bytes) => {
      if (!this.#silent && !link.isDead) near.write(bytes);
    });
  }
}
