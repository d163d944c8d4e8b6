// Holds the credentials with which the page downloads files.
//
// The page's own requests carry the session's resume token. Images and links cannot, so the page exchanges each new token
// for a cookie that only allows downloads.

import { fileHostOf } from './file-links.js';

/** @import { State } from '../types.js' */

const COOKIE_TIMEOUT_MS = 10_000;
const RETRY_INTERVAL_MS = 5_000;

/** @type {string | null} The token that `ready` stands for, or null while the client is not online. */
let currentToken = '';
let ready = Promise.resolve('');
/** @type {((token: Promise<string>) => void) | null} Resolves `ready`, if it is waiting for the client to be online. */
let resolveReady = null;

/** Resolves to the resume token, once the client is online and has requested the token's cookie. */
export function whenAuthorized() {
  return ready;
}

/**
 * Must be called before a state is rendered.
 * @param {State} state
 * @param {string} resumeToken
 */
export function noteSession(state, resumeToken) {
  const canDownload = state.status.phase === 'online' && fileHostOf(state) !== '' && resumeToken !== '';
  const token = canDownload ? resumeToken : null;
  if (token === currentToken) return;
  currentToken = token;
  if (token === null) {
    ready = new Promise((resolve) => (resolveReady = resolve));
    return;
  }
  ready = requestCookie(token).then(() => token);
  resolveReady?.(ready);
  resolveReady = null;
}

/**
 * Resolves after the first attempt, and retries in the background for as long as the token is current.
 * @param {string} token
 */
async function requestCookie(token) {
  const headers = { Authorization: `Chatroom-Session ${token}`, 'Page-Origin': location.origin };
  const signal = AbortSignal.timeout(COOKIE_TIMEOUT_MS);
  const response = await fetch('files/session', { headers, signal }).catch(() => null);
  if (!response?.ok) setTimeout(() => token === currentToken && requestCookie(token), RETRY_INTERVAL_MS);
}
