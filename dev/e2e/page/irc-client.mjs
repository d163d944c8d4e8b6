// A plain IRC client over TCP that requests no capabilities.

import net from 'node:net';

import { until } from './wait.mjs';

export class IrcClient {
  /** All lines received from the server, without PINGs. */
  lines = [];
  #socket;
  #unread = '';
  #closed = false;

  /** Connects, registers and joins a channel. */
  static async join(address, nick, channel) {
    const client = new IrcClient(address, nick);
    await client.hears(/ (376|422) /);
    client.send(`JOIN ${channel}`);
    await client.hears(/ 366 /);
    return client;
  }

  constructor(address, nick, password) {
    this.nick = nick;
    this.#socket = net.connect(address);
    this.#socket.on('error', () => {});
    this.#socket.on('close', () => (this.#closed = true));
    this.#socket.setEncoding('utf8').on('data', (text) => this.#hear(text));
    if (password) this.send(`PASS ${password}`);
    this.send(`NICK ${nick}`);
    this.send(`USER ${nick} 0 * :${nick}`);
  }

  send(line) {
    this.#socket.write(`${line}\r\n`);
  }

  /** Waits for a line that matches. */
  hears(pattern) {
    const scene = async () =>
      `${this.#closed ? 'the connection is closed; ' : ''}last lines:\n${this.lines.slice(-12).join('\n')}`;
    return until(`${this.nick} receives ${pattern}`, () => this.lines.find((line) => pattern.test(line)), { scene });
  }

  count(pattern) {
    return this.lines.filter((line) => pattern.test(line)).length;
  }

  close() {
    this.#socket.destroy();
  }

  #hear(text) {
    const lines = (this.#unread + text).split('\r\n');
    this.#unread = lines.pop();
    for (const line of lines) {
      const ping = /^(?::\S+ )?PING (.*)$/.exec(line);
      if (ping) this.send(`PONG ${ping[1]}`);
      else this.lines.push(line);
    }
  }
}
