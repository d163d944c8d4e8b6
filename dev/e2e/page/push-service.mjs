// A push service on loopback with one subscription. Independent libraries decrypt each push and verify its VAPID token.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createECDH, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import https from 'node:https';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';

import ece from 'http_ece';
import { importJWK, jwtVerify } from 'jose';

import { until } from './wait.mjs';

const CONTACT = 'ops@chat.test';
/** RFC 8292, section 2. */
const MAX_TOKEN_LIFETIME_S = 86_400;
/** As long as the path of an endpoint of Edge, which does not fit in an IRC line. */
const ENDPOINT_PATH = `/push?token=${'a'.repeat(500)}`;

export class PushService {
  #server;
  #certificateFile;
  #requests = [];
  #key = createECDH('prime256v1');
  #auth = randomBytes(16).toString('base64url');

  /** Starts the service with a self-signed certificate, which it writes to `directory`. */
  async start(directory) {
    this.#key.generateKeys();
    this.#certificateFile = path.join(directory, 'push.crt');
    const keyFile = path.join(directory, 'push.key');
    const command = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=push.test'.split(' ');
    const extensions = ['-addext', 'subjectAltName=IP:127.0.0.1', '-addext', 'basicConstraints=critical,CA:FALSE'];
    execFileSync('openssl', [...command, ...extensions, '-out', this.#certificateFile, '-keyout', keyFile], { stdio: 'pipe' });
    const credentials = { cert: fs.readFileSync(this.#certificateFile), key: fs.readFileSync(keyFile) };
    this.#server = https.createServer(credentials, async (request, response) => {
      this.#requests.push({ request, body: await buffer(request).catch(() => null) });
      response.writeHead(201).end();
    });
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
  }

  get #host() {
    return `127.0.0.1:${this.#server.address().port}`;
  }

  /** The chat node's `push` settings. */
  get config() {
    return { contact: CONTACT, allowedHosts: [this.#host], caFile: this.#certificateFile };
  }

  /** The subscription, in the format of `PushSubscription.toJSON`. */
  get subscription() {
    const keys = { p256dh: this.#key.getPublicKey('base64url'), auth: this.#auth };
    return { endpoint: `https://${this.#host}${ENDPOINT_PATH}`, keys };
  }

  /** Waits for the next push and returns its payload. `vapidKey` is the key with which the browser has subscribed. */
  async nextPayload(vapidKey) {
    const { request, body } = await until('the push service receives a push', () => this.#requests.shift());
    const { method, url, headers } = request;
    assert.deepEqual([method, url, headers['content-encoding']], ['POST', ENDPOINT_PATH, 'aes128gcm']);
    assert.ok(Number(headers.ttl) > 0);
    await this.#verify(headers.authorization, vapidKey);
    return ece.decrypt(body, { version: 'aes128gcm', privateKey: this.#key, authSecret: this.#auth }).toString();
  }

  async #verify(authorization, vapidKey) {
    const [, token, claimedKey] = /^vapid t=(\S+), ?k=(\S+)$/.exec(authorization);
    assert.equal(claimedKey, vapidKey.toString('base64url'));
    const point = { x: vapidKey.toString('base64url', 1, 33), y: vapidKey.toString('base64url', 33) };
    const key = await importJWK({ kty: 'EC', crv: 'P-256', ...point }, 'ES256');
    const { payload } = await jwtVerify(token, key, { audience: `https://${this.#host}`, subject: `mailto:${CONTACT}` });
    assert.ok(payload.exp <= Date.now() / 1000 + MAX_TOKEN_LIFETIME_S, 'the token expires within a day');
  }

  close() {
    this.#server?.close();
    this.#server?.closeAllConnections();
  }
}

/** Runs in the page. Replaces the Push API, so that the browser never contacts its own push service. */
export function stubPushManager(subscription) {
  if (!window.PushManager) return;
  PushManager.prototype.getSubscription = async () => {
    if (!localStorage.vapidKey) return null;
    return {
      endpoint: subscription.endpoint,
      options: { applicationServerKey: Uint8Array.from(JSON.parse(localStorage.vapidKey)).buffer },
      toJSON: () => subscription,
      unsubscribe: async () => delete localStorage.vapidKey,
    };
  };
  PushManager.prototype.subscribe = function ({ applicationServerKey }) {
    localStorage.vapidKey = JSON.stringify([...applicationServerKey]);
    return this.getSubscription();
  };
}
