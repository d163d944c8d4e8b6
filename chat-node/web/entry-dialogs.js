// Dialogs for inviting a user to a channel and for entering a channel key.

import { h, setText } from './dom.js';
import { byId, dialogById, fieldById, onSubmit } from './elements.js';
import { fold } from './irc.js';

/** @import { Answer, State } from './types.js' */

const MAX_SUGGESTIONS = 200;

export class EntryDialogs {
  #chat;
  #channel = '';

  /** @param {{ state: State, invite(nick: string, answer: Answer): void, join(channels: string[], keys: string[]): void }} chat */
  constructor(chat) {
    this.#chat = chat;
    byId('open-invite').addEventListener('click', () => this.#openInvite());
    onSubmit('invite-form', () => this.#invite());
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

  #openInvite() {
    const { buffers, active } = this.#chat.state;
    const here = buffers.get(active);
    const known = [...buffers.values()].flatMap(({ kind, name, members }) =>
      kind === 'direct' ? [name] : [...members.values()].map(({ nick }) => nick),
    );
    const others = [...new Set(known)].filter((nick) => !here?.members.has(fold(nick))).slice(0, MAX_SUGGESTIONS);
    byId('invite-people').replaceChildren(...others.sort().map((value) => h('option', { value })));
    setText(byId('invite-title'), `Invite to ${here?.name}`);
    fieldById('invite-nick').value = '';
    showInviteStatus('', false);
    dialogById('invite-dialog').showModal();
    byId('invite-nick').focus();
  }

  #invite() {
    const field = fieldById('invite-nick');
    const nick = field.value.trim().replace(/^@/, '');
    if (!/^[^\s,:]+$/.test(nick)) return showInviteStatus('Type one nick.', true);
    this.#chat.invite(nick, (refusal) => {
      if (!refusal) field.value = '';
      showInviteStatus(refusal?.text ?? `${nick} is invited.`, refusal !== null);
    });
  }
}

/**
 * @param {string} text
 * @param {boolean} isProblem
 */
function showInviteStatus(text, isProblem) {
  setText(byId('invite-note'), text);
  byId('invite-note').classList.toggle('problem', isProblem);
}
