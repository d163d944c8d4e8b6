// Dialogs for inviting users to a channel, entering a channel key, and creating a temporary channel when no
// more channels can be kept.

import { matchesName } from '../accounts/display-names.js';
import { displayNameOf } from '../accounts/profiles.js';
import { h, setText } from '../dom.js';
import { byId, dialogById, fieldById, onSubmit, setStatus } from '../elements.js';
import { fold } from '../irc.js';
import { offlineMembers } from './channel-info.js';
import { MemberSearch } from './member-search.js';
import { memberCount } from './on-demand-members.js';

/** @import { ChatClient } from '../chat-client.js' */
/** @import { Refusal, State } from '../types.js' */

const MAX_SUGGESTIONS = 200;
/** Maximum number of users to invite at once. The connection's rate limit sends this many in about ten seconds. */
const MAX_INVITEES = 50;
const NAME_SEPARATORS = /[\s,;:@，、]+/;

export class EntryDialogs {
  #chat;
  #channel = '';
  /** @type {string[]} The channels that the server has refused to create as kept channels. */
  #refusedChannels = [];
  /** @type {string[]} The users to suggest for an invitation. */
  #suggestions = [];
  #memberSearch;

  /** @param {ChatClient} chat */
  constructor(chat) {
    this.#chat = chat;
    this.#memberSearch = new MemberSearch(chat.session);
    byId('open-invite').addEventListener('click', () => this.#openInvite());
    onSubmit('invite-form', () => this.#invite());
    byId('invite-nick').addEventListener('input', () => {
      this.#drawSuggestions();
      this.#searchInvitee();
    });
    onSubmit('limit-form', () => {
      dialogById('limit-dialog').close();
      chat.join(this.#refusedChannels, [], { keep: false });
    });
    onSubmit('key-form', () => {
      dialogById('key-dialog').close();
      chat.join([this.#channel], [fieldById('key-text').value]);
      fieldById('key-text').value = '';
    });
  }

  /** @param {string} channel */
  openKey(channel) {
    this.#channel = channel;
    setText(byId('key-title'), `${channel} needs a key`);
    dialogById('key-dialog').showModal();
    byId('key-text').focus();
  }

  /**
   * @param {string} channel
   * @param {string} reason The server's explanation of why the channel cannot be kept.
   */
  offerTemporary(channel, reason) {
    const dialog = dialogById('limit-dialog');
    this.#refusedChannels = dialog.open ? [...this.#refusedChannels, channel] : [channel];
    const isOne = this.#refusedChannels.length === 1;
    setText(byId('limit-title'), `${this.#refusedChannels.join(', ')} cannot be kept`);
    setText(byId('limit-reason'), reason);
    setText(byId('limit-confirm'), isOne ? 'Create a temporary channel' : 'Create temporary channels');
    if (!dialog.open) dialog.showModal();
  }

  #openInvite() {
    const { buffers, active } = /** @type {State} */ (this.#chat.state);
    this.#collectSuggestions();
    setText(byId('invite-title'), `Invite to ${buffers.get(active)?.name}`);
    fieldById('invite-nick').value = '';
    this.#drawSuggestions();
    setStatus('invite-note', '');
    dialogById('invite-dialog').showModal();
    byId('invite-nick').focus();
  }

  #collectSuggestions() {
    const { buffers, active } = /** @type {State} */ (this.#chat.state);
    const here = buffers.get(active);
    const known = [...buffers.values()].flatMap((buffer) => {
      const present = [...buffer.members.values()].map(({ nick }) => nick);
      return buffer.kind === 'direct' ? [buffer.name] : [...present, ...offlineMembers(buffer)];
    });
    this.#suggestions = [...new Set(known)].filter((nick) => !here?.members.has(fold(nick))).sort();
  }

  /** Searches the largest other on-demand channel for the last name in the field, to suggest its members too. */
  #searchInvitee() {
    const { buffers, active } = /** @type {State} */ (this.#chat.state);
    const others = [...buffers].filter(([key, { onDemand }]) => onDemand && key !== active);
    const [largest] = others.sort(([, a], [, b]) => memberCount(b) - memberCount(a));
    if (!largest) return;
    const typed = fieldById('invite-nick').value.split(NAME_SEPARATORS).at(-1) ?? '';
    this.#memberSearch.start(largest[0], typed, () => {
      this.#collectSuggestions();
      this.#drawSuggestions();
    });
  }

  /** Suggests completions of the last name. An option replaces the whole field, so it repeats the earlier names. */
  #drawSuggestions() {
    const { value } = fieldById('invite-nick');
    const typed = value.split(NAME_SEPARATORS).at(-1) ?? '';
    const earlier = value.slice(0, value.length - typed.length);
    const chosen = new Set(readNames(earlier).map(fold));
    const nameOf = (/** @type {string} */ nick) => displayNameOf(this.#chat.state, nick);
    const isMatch = (/** @type {string} */ nick) => fold(nick).includes(fold(typed)) || matchesName(typed, nick, nameOf(nick));
    const matches = this.#suggestions.filter((nick) => isMatch(nick) && !chosen.has(fold(nick))).slice(0, MAX_SUGGESTIONS);
    const options = matches.map((nick) => h('option', { value: earlier + nick, label: nameOf(nick) || null }));
    byId('invite-people').replaceChildren(...options);
  }

  /** Invites all users in the field. The names of those who could not be invited stay there. */
  async #invite() {
    const field = fieldById('invite-nick');
    const submitted = field.value;
    const names = readNames(submitted);
    if (names.length === 0) return showInviteProblem('Type one or more names.');
    if (names.length > MAX_INVITEES) return showInviteProblem(`Invite at most ${MAX_INVITEES} people at a time.`);
    setStatus('invite-note', 'Inviting…');
    /** @type {(Refusal | null)[]} */
    const refusals = await Promise.all(names.map((name) => new Promise((resolve) => this.#chat.invite(name, resolve))));
    const invited = names.filter((_, index) => !refusals[index]);
    const problems = new Set(refusals.flatMap((refusal) => refusal?.text ?? []));
    if (field.value === submitted) field.value = names.filter((_, index) => refusals[index]).join(', ');
    const success = `${new Intl.ListFormat('en-GB').format(invited)} ${invited.length === 1 ? 'is' : 'are'} invited.`;
    setStatus('invite-note', invited.length > 0 ? success : '');
    byId('invite-note').append(...[...problems].map((text) => h('span', { class: 'problem' }, text)));
  }
}

/**
 * Splits a list such as `@ann, ben cy` into names, without duplicates.
 * @param {string} text
 */
function readNames(text) {
  const names = text.split(NAME_SEPARATORS).filter((name) => name !== '');
  return [...new Map(names.map((name) => [fold(name), name])).values()];
}

/** @param {string} text */
function showInviteProblem(text) {
  setStatus('invite-note', text, { isProblem: true });
}
