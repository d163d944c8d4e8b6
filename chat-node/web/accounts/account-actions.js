// Registers an account, signs in and changes the password within a running session. Passwords go directly to
// the connection, and never into the state or the browser's storage.

import { explainError, NOT_ANSWERED } from '../error-texts.js';
import { bearerMessage, saslResponse } from '../handshake.js';
import { byteLength, fold } from '../irc.js';
import { MAX_DISPLAY_NAME_CHARACTERS } from './display-names.js';

/** @import { Line, Session } from '../types.js' */

/** The server's limits for a password. */
const MIN_PASSWORD_BYTES = 8;
const MAX_PASSWORD_BYTES = 300;
const RPL_ISON = '303';
const RPL_LOGGEDIN = '900';
const SASL_ERRORS = ['902', '904', '905', '906'];
/** NickServ's confirmation. Its responses have no machine-readable code. */
const PASSWORD_CHANGED = 'Your password is changed.';

/**
 * Returns why a new password is not acceptable, or an empty string.
 * @param {string} password
 */
export function checkNewPassword(password) {
  if (byteLength(password) < MIN_PASSWORD_BYTES) return `Use at least ${MIN_PASSWORD_BYTES} characters.`;
  if (byteLength(password) > MAX_PASSWORD_BYTES) return `Use a shorter password: the limit is ${MAX_PASSWORD_BYTES} bytes.`;
  // NickServ would remove these spaces, and store a different password than the user's password manager.
  return /^ | $/.test(password) ? 'A password cannot start or end with a space.' : '';
}

/** Submits the account forms. Each submission resolves to an error message, or to an empty string on success. */
export class AccountActions {
  #session;
  /** The identity provider's token, held until the guest's session has resumed. */
  #providerToken = '';

  /** @param {Session} session */
  constructor(session) {
    this.#session = session;
  }

  /**
   * Registers an account. An account is named after its user's nick, so this changes the nick first if needed. A name
   * that is not a nick becomes the display name, and the server derives the nick from it.
   * @param {string} name
   * @param {string} password
   */
  async register(name, password) {
    const { state, query } = this.#session;
    const rename = (/** @type {string} */ nick) => query({ command: 'NICK', params: [nick] }, ['NICK']);
    let derivedNick = '';
    if (name !== state().nick) {
      let renamed = await rename(name);
      if (renamed?.command === 'FAIL' && renamed.params[1] === 'INVALID_NICK') derivedNick = renamed.params[3];
      const needsDerivedNick = derivedNick !== '' && derivedNick !== state().nick;
      if (needsDerivedNick) renamed = await rename(derivedNick);
      if (renamed?.command !== 'NICK' && derivedNick !== state().nick) return describeFailure(renamed);
    }
    const response = await query({ command: 'REGISTER', params: ['*', '*', password] }, [RPL_LOGGEDIN]);
    if (response?.command !== RPL_LOGGEDIN) return describeFailure(response);
    if (derivedNick !== '') await this.noteDerivedNick({ name, isNewAccount: true });
    return '';
  }

  /**
   * Tells the user which nick the server has derived from `name`. A new account gets `name` as its display name.
   * @param {{ name: string, isNewAccount: boolean }} derivation
   */
  async noteDerivedNick({ name, isNewAccount }) {
    const { state, note } = this.#session;
    note('info', `Your nick is ${state().nick}.${isNewAccount ? ' Use it to sign in.' : ''}`);
    const problem = isNewAccount ? await this.setDisplayName(name) : '';
    if (problem) note('error', `Your display name was not saved. ${problem}`);
  }

  /**
   * Sets the display name of the user's account. An empty name removes it.
   * @param {string} text
   */
  async setDisplayName(text) {
    const name = text.normalize().replace(/\s+/g, ' ').trim();
    if ([...name].length > MAX_DISPLAY_NAME_CHARACTERS) return `Use at most ${MAX_DISPLAY_NAME_CHARACTERS} characters.`;
    // The server responds with ACK if the name is unchanged.
    const response = await this.#session.query({ command: 'SETNAME', params: [name || '*'] }, ['SETNAME', 'ACK']);
    return response && !explainError(response) ? '' : describeFailure(response);
  }

  /**
   * Signs a guest in with SASL PLAIN. The guest keeps its channels and ranks.
   * @param {string} name
   * @param {string} password
   */
  async signIn(name, password) {
    if (byteLength(password) > MAX_PASSWORD_BYTES) return 'The password is too long. Check it and try again.';
    return this.#authenticate('PLAIN', `\0${name}\0${password}`);
  }

  /**
   * Signs in a guest who has returned from the identity provider, as soon as the client is online.
   * @param {{ token?: string, error?: string }} result
   */
  returnFromProvider({ token = '', error }) {
    this.#providerToken = token;
    if (error) this.#session.note('error', error);
  }

  /** Called when a session has started or resumed. */
  async noteOnline() {
    const token = this.#providerToken;
    if (token === '') return;
    this.#providerToken = '';
    const problem = await this.#authenticate('OAUTHBEARER', bearerMessage(token));
    if (problem) this.#session.note('error', problem);
  }

  /** @param {string} password */
  async changePassword(password) {
    const { query, note } = this.#session;
    const response = await query({ command: 'NICKSERV', params: [`SET PASSWORD ${password}`] }, ['NOTICE']);
    if (response?.params.at(-1) !== PASSWORD_CHANGED) return describeFailure(response);
    note('info', `${PASSWORD_CHANGED} Your other devices have to sign in again.`);
    return '';
  }

  /**
   * @param {string} mechanism
   * @param {string} message
   */
  async #authenticate(mechanism, message) {
    const { send, query } = this.#session;
    const lines = [{ command: 'AUTHENTICATE', params: [mechanism] }, ...saslResponse(message)];
    for (const line of lines.slice(0, -1)) send(line);
    let response = await query(lines[lines.length - 1], [RPL_LOGGEDIN, 'AUTHENTICATE', ...SASL_ERRORS]);
    // OAUTHBEARER reports a rejected token in a challenge, which the client must acknowledge (RFC 7628).
    if (response?.command === 'AUTHENTICATE') response = await query(saslResponse('\x01')[0], SASL_ERRORS);
    if (response?.command !== RPL_LOGGEDIN) return describeFailure(response);
    await this.#takeNickIfFree(response.params[2]);
    return '';
  }

  /**
   * Changes the nick to the account's name, unless another device uses it: NICK would disconnect that device.
   * @param {string} account
   */
  async #takeNickIfFree(account) {
    const { state, query, send, note } = this.#session;
    if (fold(account) === fold(state().nick)) return;
    const online = await query({ command: 'ISON', params: [account] }, [RPL_ISON]);
    if (online?.command !== RPL_ISON) return;
    if (online.params[1]) note('info', `You keep the nick ${state().nick} here, because another device uses ${account}.`);
    else send({ command: 'NICK', params: [account] });
  }
}

/** @param {Line | null} response Null if the connection was lost. */
function describeFailure(response) {
  if (!response) return NOT_ANSWERED.text;
  const error = explainError(response);
  if (error?.temporary) return 'The server cannot store changes at the moment. Try again later.';
  return (error?.text ?? response.params.at(-1) ?? '').replace(/\.?$/, '.');
}
