// A chat node under test, with its own data directory, and addresses that it keeps across restarts.

import fs from 'node:fs';
import path from 'node:path';

import { reserve } from './loopback.mjs';
import { start } from './processes.mjs';
import { makeDirectory, removeDirectory } from './temporary.mjs';
import { bounded, until } from './wait.mjs';

const STARTED_MS = 120_000;
const STOPPED_MS = 120_000;
const LOG_LINES = 30;
/** The dynamic linker expands `$LIB`. */
const LIBFAKETIME = '/usr/$LIB/faketime/libfaketimeMT.so.1';

export class ChatNode {
  #program;
  #folder = makeDirectory('node');
  #process = null;
  #log = '';
  #addresses = null;
  #config = {};

  constructor(program) {
    this.#program = program;
  }

  /** URL of the chat page. */
  get address() {
    return `http://${this.#addresses.web}/`;
  }

  /** `{ host, port }` of the HTTP listener. */
  get web() {
    return parse(this.#addresses.web);
  }

  /** `{ host, port }` of the IRC listener. */
  get irc() {
    return parse(this.#addresses.irc);
  }

  /** URL of the admin API. Undefined until `start` has reserved the addresses. */
  get adminAddress() {
    return this.#addresses ? `http://${this.#addresses.admin}/` : undefined;
  }

  /** The lines of its audit log. */
  get auditLines() {
    return this.#log.split('\n').slice(0, -1).filter((line) => line.includes(' logger=audit '));
  }

  /** The last lines of its log. */
  get log() {
    return this.#log.split('\n').slice(-LOG_LINES).join('\n');
  }

  /** A directory for files of the test. */
  get folder() {
    return this.#folder;
  }

  /** The node's data directory. */
  get dataDirectory() {
    return path.join(this.#folder, 'data');
  }

  /** Starts it and waits until it is ready. A restart uses the same addresses. */
  async start(config = {}, environment = {}) {
    this.#config = config;
    this.#addresses ??= { irc: await reserve(), web: await reserve(), admin: await reserve() };
    const flags = ['irc', 'web', 'admin'].flatMap((name) => [`--${name}`, this.#addresses[name]]);
    const from = this.#log.length;
    // JSON is YAML as well.
    const file = path.join(this.#folder, 'node.yaml');
    fs.writeFileSync(file, JSON.stringify(config));
    const node = start(this.#program, ['--config', file, '--data', this.dataDirectory, ...flags], {
      cwd: this.#folder,
      env: { ...process.env, NO_COLOR: '1', ...environment },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [node.child.stdout, node.child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => (this.#log += text));
    }
    let over = false;
    node.ended.then(
      () => (over = true),
      () => (over = true),
    );
    this.#process = node;
    await until('the chat node is ready or ends', () => over || /\bready\b.*\n/.test(this.#log.slice(from)), {
      within: STARTED_MS,
      scene: async () => this.log,
    });
    if (over) {
      const { code, signal } = await node.ended;
      throw new Error(`the chat node ended before it was ready: ${signal ?? `exit code ${code}`}`);
    }
  }

  /** Restarts the node with the same configuration, and with a clock that is ahead of the host's. */
  async restartWithClockOffset(seconds) {
    await this.stop('SIGTERM');
    await this.startWithFakeClock(this.#config, { FAKETIME: `+${seconds}` });
  }

  /** Starts the node with libfaketime. `settings` are the library's environment variables. */
  async startWithFakeClock(config, settings) {
    await this.start(config, { LD_PRELOAD: LIBFAKETIME, FAKETIME_DONT_FAKE_MONOTONIC: '1', ...settings });
    const { pid } = this.#process.child;
    if (!fs.readFileSync(`/proc/${pid}/maps`, 'utf8').includes('libfaketime')) {
      throw new Error('the chat node did not load libfaketime. Install it: apt-get install --yes faketime');
    }
    // libfaketime needs these files only for child processes, and would leave them behind when the node is killed.
    for (const name of ['faketime_shm', 'sem.faketime_sem']) fs.rmSync(`/dev/shm/${name}_${pid}`, { force: true });
  }

  /** Sends it a signal and waits for its end; returns `{ code, signal }`. */
  async stop(signal) {
    this.#process.kill(signal);
    return bounded(`the chat node ends after ${signal}`, this.#process.ended, STOPPED_MS);
  }

  /** Pauses the process until `go`; its connections stay open. */
  async halt() {
    this.#process.kill('SIGSTOP');
    // One thread handles the signal; on a busy host the others keep running until it has done
    // so.
    await until('all threads of the chat node are stopped', () => this.#threadStates().every((state) => state === 'T'));
  }

  /** Continues the process after `halt`. */
  go() {
    this.#process.kill('SIGCONT');
  }

  /** The state of each thread, as a letter of proc(5). */
  #threadStates() {
    const tasks = `/proc/${this.#process.child.pid}/task`;
    const stats = fs.readdirSync(tasks).map((thread) => fs.readFileSync(path.join(tasks, thread, 'stat'), 'utf8'));
    return stats.map((stat) => stat.slice(stat.lastIndexOf(')') + 2)[0]);
  }

  async close() {
    if (this.#process) {
      this.#process.kill('SIGKILL');
      await this.#process.ended;
    }
    removeDirectory(this.#folder);
  }
}

function parse(address) {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
}
