// Controls Chromium over its debugging pipe. That needs no port and no dependency, and the browser
// ends when the pipe is closed.

import fs from 'node:fs';
import path from 'node:path';

import { Page } from './page.mjs';
import { start } from './processes.mjs';
import { makeDirectory, removeDirectory } from './temporary.mjs';
import { bounded } from './wait.mjs';

const NAMES = ['chromium', 'chromium-browser', 'google-chrome'];
const FLAGS = [
  '--headless',
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--disable-dev-shm-usage',
  '--hide-scrollbars',
  '--lang=en-GB',
  '--remote-debugging-pipe',
];
const CLOSE_MS = 10_000;

/** The path of the installed browser; throws an error that says how to install one if none is. */
export function findChromium() {
  return findProgram('Chromium', NAMES);
}

/** Returns the path of the first of these binaries in PATH. The first name is also that of the Debian package. */
export function findProgram(title, names) {
  for (const name of names) {
    for (const folder of (process.env.PATH ?? '').split(path.delimiter)) {
      const program = path.join(folder, name);
      if (isProgram(program)) return program;
    }
  }
  throw new Error(
    `cannot find ${title}: none of ${names.join(', ')} is in PATH. Install it: apt-get install --yes ${names[0]}`,
  );
}

function isProgram(file) {
  try {
    fs.accessSync(file, fs.constants.X_OK);
    return fs.statSync(file).isFile();
  } catch {
    return false;
  }
}

export class Browser {
  #process;
  #profile = makeDirectory('browser');
  #serial = 0;
  #unread = '';
  #waiting = new Map();
  #pages = new Map();
  #contexts = new Map();
  #gone = null;

  static async launch(program) {
    const browser = new Browser(program);
    await browser.send('Browser.getVersion');
    return browser;
  }

  constructor(program) {
    this.#process = start(program, [...FLAGS, `--user-data-dir=${this.#profile}`, 'about:blank'], {
      group: true,
      stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe'],
    });
    const [, , , input, output] = this.#process.child.stdio;
    input.on('error', () => {});
    output.setEncoding('utf8').on('data', (text) => this.#hear(text));
    this.#process.ended.then(
      ({ code, signal }) => this.#lose(new Error(`the browser has ended (${signal ?? `exit code ${code}`})`)),
      (error) => this.#lose(error),
    );
  }

  /** Calls a method of the DevTools protocol: of one page with `sessionId`, else of the browser. */
  send(method, params = {}, sessionId = undefined) {
    if (this.#gone) return Promise.reject(this.#gone);
    this.#serial += 1;
    const id = this.#serial;
    const answer = new Promise((resolve, reject) => this.#waiting.set(id, { resolve, reject }));
    this.#process.child.stdio[3].write(`${JSON.stringify({ id, method, params, sessionId })}\0`);
    return bounded(`the browser answers ${method}`, answer).finally(() => this.#waiting.delete(id));
  }

  /**
   * Opens a page in a browser context of its own, which shares no storage with other pages. Such a page cannot be
   * installed, so `isIncognito: false` selects the browser's default context instead.
   */
  async open({ isIncognito = true, ...display } = {}) {
    if (!isIncognito) return this.#openIn(undefined, display);
    const { browserContextId } = await this.send('Target.createBrowserContext');
    return this.#openIn(browserContextId, display, () =>
      this.send('Target.disposeBrowserContext', { browserContextId }),
    );
  }

  /** Opens another tab of the browser that has this page. */
  openBeside(page, display = {}) {
    return this.#openIn(this.#contexts.get(page), display);
  }

  /** Attaches to a service worker. The result supports `ask`, `complaints` and `close`. */
  async attachToWorker(targetId) {
    const { sessionId } = await this.send('Target.attachToTarget', { targetId, flatten: true });
    const call = (method, params) => this.send(method, params, sessionId);
    const worker = new Page(call, () => this.send('Target.detachFromTarget', { sessionId }));
    this.#pages.set(sessionId, worker);
    await call('Runtime.enable');
    return worker;
  }

  async #openIn(browserContextId, display, dispose) {
    const { targetId } = await this.send('Target.createTarget', {
      url: 'about:blank',
      browserContextId,
      newWindow: true,
    });
    const { sessionId } = await this.send('Target.attachToTarget', { targetId, flatten: true });
    const call = (method, params) =>
      method.startsWith('Browser.')
        ? this.send(method, { browserContextId, ...params })
        : this.send(method, params, sessionId);
    const page = new Page(call, dispose ?? (() => this.send('Target.closeTarget', { targetId })));
    this.#contexts.set(page, browserContextId);
    this.#pages.set(sessionId, page);
    await page.prepare(display);
    return page;
  }

  async close() {
    await this.send('Browser.close').catch(() => {});
    await bounded('the browser ends', this.#process.ended, CLOSE_MS).catch(() => this.#process.kill('SIGKILL'));
    await this.#process.ended.catch(() => {});
    removeDirectory(this.#profile);
  }

  #hear(text) {
    const messages = (this.#unread + text).split('\0');
    this.#unread = messages.pop();
    for (const message of messages.map((each) => JSON.parse(each))) {
      const { id, method, params, sessionId, result, error } = message;
      // The browser's own events about a page, such as its closing, have the page's session as a parameter.
      if (id === undefined) this.#pages.get(sessionId ?? params?.sessionId)?.hear(method, params);
      else if (error)
        this.#waiting.get(id)?.reject(new Error(`${error.message}${error.data ? `: ${error.data}` : ''}`));
      else this.#waiting.get(id)?.resolve(result);
    }
  }

  #lose(error) {
    this.#gone = error;
    for (const { reject } of this.#waiting.values()) reject(error);
  }
}
