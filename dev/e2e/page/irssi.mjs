// A real irssi that signs in with SASL. It runs under `script`, which provides its terminal.

import fs from 'node:fs';
import path from 'node:path';

import { start } from './processes.mjs';
import { makeDirectory, removeDirectory } from './temporary.mjs';
import { until } from './wait.mjs';

export class Irssi {
  #home = makeDirectory('irssi');
  #logFile = path.join(this.#home, 'log');
  #process;
  /** The number of log lines that `shows` has passed. */
  #position = 0;

  /** Connects to the host and port of a URL. After a disconnect, irssi waits for `/reconnect`. */
  constructor(address, { nick, account, password }) {
    const { hostname, port } = new URL(address);
    const config = `
      servers = ({ address = "${hostname}"; port = "${port}"; chatnet = "chat"; autoconnect = "yes"; use_tls = "no"; });
      chatnets = { chat = { type = "IRC"; sasl_mechanism = "PLAIN"; sasl_username = "${account}"; sasl_password = "${password}"; }; };
      logs = { "${this.#logFile}" = { auto_open = "yes"; level = "ALL"; }; };
      settings = {
        core = { real_name = "${nick}"; user_name = "${account}"; nick = "${nick}"; server_reconnect_time = "1h"; };
        "irc/core" = { cmd_queue_speed = "200msec"; };
        "fe-text" = { paste_detect_time = "0"; };
      };`;
    fs.writeFileSync(path.join(this.#home, 'config'), config);
    fs.writeFileSync(this.#logFile, '');
    this.#process = start('script', ['--quiet', '--command', 'exec irssi --home="$PWD"', '/dev/null'], {
      cwd: this.#home,
      env: { ...process.env, TERM: 'xterm', LC_ALL: 'C.UTF-8' },
      stdio: ['pipe', 'ignore', 'ignore'],
    });
  }

  /** The lines that irssi has shown in all its windows. */
  get lines() {
    return fs.readFileSync(this.#logFile, 'utf8').split('\n');
  }

  type(line) {
    this.#process.child.stdin.write(`${line}\n`);
  }

  /** Waits for a matching line after the previous match. */
  async shows(pattern) {
    const findNext = () => {
      if (this.#process.child.exitCode !== null) throw new Error('irssi has exited. If it is missing: apt-get install --yes irssi');
      return this.lines.slice(this.#position).findIndex((line) => pattern.test(line)) + 1;
    };
    this.#position += await until(`irssi shows ${pattern}`, findNext, { scene: async () => this.lines.slice(-20).join('\n') });
  }

  /** Stops `script`, which forwards the signal to irssi. */
  async close() {
    this.#process.kill('SIGTERM');
    await this.#process.ended;
    removeDirectory(this.#home);
  }
}
