// Archives, reopens, lists and opens archived channels.

import { SERVER, keyOf } from '../conversations.js';
import { explainError, NOT_ANSWERED } from '../error-texts.js';
import { plainText } from '../formatting.js';

/** @import { ArchivedChannel, Line, Session } from '../types.js' */
/** @import { HistoryLoader } from '../history/history-loader.js' */
/** @typedef {{ channels: ArchivedChannel[], total: number, problem: string }} ArchivePage */

/** The code of the standard replies that say that a channel is archived. */
export const CHANNEL_ARCHIVED = 'CHANNEL_ARCHIVED';
const ERR_UNKNOWNCOMMAND = '421';
const UNSUPPORTED = 'This server has no archived channels yet. If it is being upgraded, try again in a few minutes.';

export class Archives {
  #session;
  #history;
  /** @type {object | undefined} The `archive` of the conversation whose details were last requested. */
  #described;
  /** @type {symbol | undefined} The ID of the open archived channel, once it has been requested on this connection. */
  #loadedId;

  /**
   * @param {Session} session
   * @param {HistoryLoader} history
   */
  constructor(session, history) {
    this.#session = session;
    this.#history = history;
  }

  /**
   * Returns one page of the archived channels whose name, topic or month matches the words of `filter`, newest first.
   * @param {string} filter
   * @param {number} offset The number of channels to skip.
   */
  list(filter, offset) {
    return this.#request(filter === '' ? [String(offset)] : [String(offset), filter]);
  }

  /**
   * Opens an archived channel for reading.
   * @param {string} name
   * @returns {Promise<string | undefined>} The problem, if there is one.
   */
  async open(name) {
    const { channels, problem } = await this.#request([name]);
    if (channels.length === 0) return problem || `${name} is archived, and you may not read it. Ask one of its operators to reopen it and invite you.`;
    this.show(channels[0]);
  }

  /** @param {ArchivedChannel} details A channel that the server has just listed. */
  show(details) {
    this.#session.dispatch({ type: 'archiveOpened', name: details.name, details });
    this.#history.loadLatest(keyOf(details.name));
  }

  /**
   * Archives a channel. Resolves to the reason if the server refuses, or else to an empty string.
   * @param {string} name
   */
  async archive(name) {
    const response = await this.#askChanServ('ARCHIVE', name);
    const buffer = this.#session.state().buffers.get(keyOf(name));
    return buffer && !buffer.archive ? response : '';
  }

  /**
   * Reopens a channel, which the server then joins the user to. Shows ChanServ's response in the channel.
   * @param {string} name
   */
  async reopen(name) {
    const { dispatch, now } = this.#session;
    const text = await this.#askChanServ('REOPEN', name);
    dispatch({ type: 'excerptLeft' });
    dispatch({ type: 'note', key: keyOf(name), kind: 'info', text, now: now() });
  }

  /**
   * Handles the notice that one of the user's channels was archived.
   * @param {Line} line
   */
  noteArchived({ params: [, , name = '', text = ''] }) {
    const { state, dispatch, note, now, store } = this.#session;
    const isInBackground = state().active !== keyOf(name);
    const hasUnreadMention = isInBackground && Boolean(state().buffers.get(keyOf(name))?.mentions);
    const hasDraft = isInBackground && new Map(store.record.drafts?.texts).has(keyOf(name));
    dispatch({ type: 'archived', name });
    if (hasUnreadMention) note('info', `${name} was archived with unread messages for you. To read them, type /join ${name}`);
    if (hasDraft) note('info', `${name} was archived with your unsent draft. To copy it, type /join ${name}`);
    dispatch({ type: 'note', key: SERVER, kind: 'info', text, now: now() });
  }

  /**
   * Handles the refusal of a JOIN. The channel is opened for reading if the user has asked for it or is viewing it.
   * @param {string} name
   * @param {{ isRequested: boolean }} join
   */
  async noteJoinRefused(name, { isRequested }) {
    const { state, dispatch, note } = this.#session;
    if (!isRequested && state().active !== keyOf(name)) return dispatch({ type: 'archived', name });
    dispatch({ type: 'joinCancelled', key: keyOf(name) });
    const problem = await this.open(name);
    if (problem) note('error', problem);
  }

  /** Must be called after every state change. */
  noteState() {
    this.#loadMissingHistory();
    this.#loadMissingDetails();
  }

  /** Loads the open archived channel if it has no messages, for example because the connection was lost. */
  #loadMissingHistory() {
    const { buffers, active, caps } = this.#session.state();
    const buffer = buffers.get(active);
    const previousId = this.#loadedId;
    // After a reload, the page is online before the state has the server's capabilities.
    this.#loadedId = buffer?.archive && this.#session.isOnline() && caps.size > 0 ? buffer.id : undefined;
    if (!buffer || this.#loadedId === undefined || this.#loadedId === previousId) return;
    if (buffer.end === '' && !buffer.items.some(({ msgid }) => msgid)) this.#history.loadLatest(active);
  }

  /** Requests the details of a channel that was archived while it was open, or that was open before a reload. */
  async #loadMissingDetails() {
    const { state, isOnline, dispatch } = this.#session;
    const buffer = state().buffers.get(state().active);
    if (!isOnline()) this.#described = undefined;
    if (!buffer?.archive || buffer.archive.details || buffer.archive === this.#described || !isOnline()) return;
    this.#described = buffer.archive;
    const { channels, problem } = await this.#request([buffer.name]);
    const current = state().buffers.get(keyOf(buffer.name));
    if (problem !== '' || current?.archive !== buffer.archive) return;
    if (channels.length > 0) return dispatch({ type: 'archived', name: buffer.name, details: channels[0] });
    // The channel was deleted or reopened while the page was closed.
    if (current.items.length === 0 && !current.pendingJoin) dispatch({ type: 'closed', key: keyOf(buffer.name) });
  }

  /**
   * @param {string[]} params
   * @returns {Promise<ArchivePage>}
   */
  async #request(params) {
    const { refusal, batch } = await this.#session.askAsync({ command: 'ARCHIVES', params });
    const problem = refusal?.code === ERR_UNKNOWNCOMMAND ? UNSUPPORTED : (refusal?.text ?? '');
    return { channels: batch?.messages.map(readArchive) ?? [], total: Number(batch?.target ?? 0), problem };
  }

  /**
   * @param {string} command
   * @param {string} name
   * @returns {Promise<string>} The text of the response.
   */
  async #askChanServ(command, name) {
    const response = await this.#session.query({ command: 'CHANSERV', params: [command, name] }, ['NOTICE']);
    if (!response) return NOT_ANSWERED.text;
    return explainError(response)?.text ?? plainText(response.params.at(-1) ?? '');
  }
}

/**
 * @param {Line} line An ARCHIVE line.
 * @returns {ArchivedChannel}
 */
function readArchive({ params: [name = '', time = '', archivedBy = '', permission, topic = ''] }) {
  return { name, archivedAt: Date.parse(time), archivedBy, mayReopen: permission === 'reopen', topic };
}
