// Opens the file in the page's URL once the user has signed in. A chat node sends a browser without a cookie to
// `?file=ID`, for example after a click in an IRC client.

import { encodeFileName } from './file-labels.js';
import { fetchFileInfo } from './file-requests.js';

/** @import { Session, State } from '../types.js' */

/** Storage key of the file that is waiting for a sign-in. The identity provider returns to the URL without a query. */
const STORAGE_KEY = 'chatroom.file-link';
const FILE_ID = /^[0-9a-f]{32}$/;
/** The delays before the attempts. A new session may still be joining the channel that has the file. */
const ATTEMPT_DELAYS_MS = [0, 1_000, 3_000];
const PROBLEMS = {
  deleted: 'It was deleted, or is in a conversation that you are not in. Join that channel, and open the link again.',
  unavailable: 'It is unavailable now. Open the link again later.',
  cookie: 'Your browser or a proxy blocks the cookie that it needs.',
};

export class FileNavigation {
  #session;
  #storage;
  /** The ID of the file to open as soon as the client is online, or an empty string. */
  #pendingId;

  /**
   * @param {Session} session
   * @param {Storage | null} storage The tab's session storage.
   */
  constructor(session, storage) {
    this.#session = session;
    this.#storage = storage;
    const id = new URLSearchParams(location.search).get('file') ?? storage?.getItem(STORAGE_KEY) ?? '';
    this.#pendingId = FILE_ID.test(id) ? id : '';
    try {
      if (this.#pendingId) storage?.setItem(STORAGE_KEY, this.#pendingId);
    } catch {
      // The storage is full. The file still opens after a sign-in on this page.
    }
  }

  get isPending() {
    return this.#pendingId !== '';
  }

  /** @param {State} state */
  render({ status }) {
    if (!this.isPending || status.phase !== 'online') return;
    this.#open(this.#pendingId);
    this.#pendingId = '';
    this.#storage?.removeItem(STORAGE_KEY);
    // Remove the file from the address bar, so that the back button leads to the chat.
    history.replaceState(null, '', location.pathname);
  }

  /** @param {string} id */
  async #open(id) {
    let problem = '';
    for (const delay of ATTEMPT_DELAYS_MS) {
      await new Promise((resolve) => setTimeout(resolve, delay));
      const info = await fetchFileInfo({ path: `files/${id}/file`, name: 'file' });
      if (info.status !== 'stored') {
        problem = PROBLEMS[info.status];
        continue;
      }
      const path = `files/${id}/${encodeFileName(info.name)}`;
      // Without a working cookie, the node would send the browser back here, in an endless loop.
      const request = fetch(path, { method: 'HEAD', headers: { Accept: 'text/html' }, redirect: 'manual' });
      if ((await request.catch(() => null))?.ok) return location.assign(path);
      problem = PROBLEMS.cookie;
    }
    this.#session.note('error', `The linked file cannot be opened. ${problem}`);
  }
}
