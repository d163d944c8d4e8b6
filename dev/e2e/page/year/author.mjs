// An IRC client that sends an account's commands for the generator. Unlike `IrcClient`, it neither polls nor retains
// what it receives, and it fails if the server rejects a command.

import net from 'node:net';
import readline from 'node:readline';

import { PASSWORD } from '../account.mjs';
import { bounded } from '../wait.mjs';

/** An error numeric, a standard reply, or any notice from ChanServ that is not about a successful archiving. */
const REJECTION = /^:\S+ ([45]\d\d|FAIL) |^:ChanServ!\S+ NOTICE (?!.*( is archived\. To undo| has archived ))/;

export class Author {
  #nick;
  #socket;
  /** @type {{ pattern: RegExp, resolve: () => void, reject: (error: Error) => void } | undefined} */
  #awaited;

  /**
   * @param {{ host: string, port: number }} address
   * @param {string} nick
   */
  static async signIn(address, nick) {
    const author = new Author(address, nick);
    const capabilities = ['CAP REQ :draft/read-marker setname', 'CAP END'];
    await author.#exchange([`PASS ${PASSWORD}`, `NICK ${nick}`, ...capabilities, `USER ${nick} 0 * :${nick}`], / 376 /);
    return author;
  }

  /**
   * @param {{ host: string, port: number }} address
   * @param {string} nick
   */
  constructor(address, nick) {
    this.#nick = nick;
    this.#socket = net.connect({ ...address, noDelay: true });
    const lines = readline.createInterface({ input: this.#socket, crlfDelay: Infinity });
    lines.on('line', (line) => this.#receive(line));
    lines.on('error', (error) => this.#awaited?.reject(error));
    lines.on('close', () => this.#awaited?.reject(new Error(`the chat node has disconnected ${nick}`)));
  }

  /**
   * Sends commands, and waits until the server has executed them.
   * @param {string[]} lines
   */
  execute(lines) {
    if (lines.at(-1) === 'QUIT') return this.#exchange(lines, /^ERROR /);
    return this.#exchange([...lines, 'PING executed'], / PONG .*executed$/);
  }

  close() {
    this.#socket.destroy();
  }

  /**
   * @param {string[]} lines
   * @param {RegExp} pattern Matches the last line of the response.
   */
  #exchange(lines, pattern) {
    const response = new Promise((resolve, reject) => (this.#awaited = { pattern, resolve, reject }));
    this.#socket.write(`${lines.join('\r\n')}\r\n`);
    return bounded(`the chat node has executed the commands of ${this.#nick}`, response);
  }

  /** @param {string} line */
  #receive(line) {
    const ping = /^(?::\S+ )?PING (.*)$/.exec(line);
    if (ping) this.#socket.write(`PONG ${ping[1]}\r\n`);
    else if (REJECTION.test(line)) this.#awaited?.reject(new Error(`a command of ${this.#nick} failed: ${line}`));
    else if (this.#awaited?.pattern.test(line)) this.#awaited.resolve();
  }
}
