// The dialogs for a channel's topic and for moderating a member, and the closing of all dialogs.

import { nameLabel } from './accounts/display-names.js';
import { memberDisplayName } from './accounts/profiles.js';
import { h, setText } from './dom.js';
import { fold } from './irc.js';
import { textNodes } from './markup/message-body.js';
import { accountNote } from './people/matching.js';

export class Dialogs {
  #chat;
  #closeDrawers;
  #person = '';
  #drawnMembers = null;
  #buttonsStamp = '';

  constructor(chat, closeDrawers) {
    this.#chat = chat;
    this.#closeDrawers = closeDrawers;
    for (const dialog of document.querySelectorAll('dialog')) {
      for (const button of dialog.querySelectorAll('[data-close]'))
        button.addEventListener('click', () => dialog.close());
      dialog.addEventListener('click', (event) => {
        if (event.target === dialog) dialog.close();
      });
    }
    byId('person-form').addEventListener('submit', (event) => event.preventDefault());
    byId('topic-form').addEventListener('submit', (event) => {
      event.preventDefault();
      const { state } = this.#chat;
      if (this.#chat.setTopic(state.active, byId('topic-text').value.replace(/\s+/g, ' ').trim()))
        byId('topic-dialog').close();
    });
  }

  get open() {
    return document.querySelector('dialog[open]') !== null;
  }

  closeAll() {
    for (const dialog of document.querySelectorAll('dialog[open]')) dialog.close();
  }

  render(state) {
    const { members, absent } = state.buffers.get(state.active);
    if (!byId('person-dialog').open || members === this.#drawnMembers) return;
    if (members.has(fold(this.#person)) || absent.has(fold(this.#person))) this.#drawPerson();
    else byId('person-dialog').close();
  }

  openTopic() {
    const { state } = this.#chat;
    const buffer = state.buffers.get(state.active);
    setText(byId('topic-title'), `Topic of ${buffer.name}`);
    const by = buffer.topicBy === '' ? '' : `Set by ${buffer.topicBy}`;
    byId('topic-shown').replaceChildren(
      h('p', { dir: 'auto' }, ...(buffer.topic === '' ? ['No topic is set.'] : textNodes(buffer.topic))),
      by === '' ? '' : h('p', { class: 'hint' }, by),
    );
    const field = byId('topic-text');
    field.value = buffer.topic;
    field.maxLength = Number(state.support.TOPICLEN) || 390;
    byId('topic-dialog').showModal();
    field.focus();
  }

  /** What an operator of the open channel can do with one of its members. */
  openPerson(nick) {
    this.#person = nick;
    this.#buttonsStamp = '';
    byId('person-reason').value = '';
    byId('person-address').checked = false;
    this.#drawPerson();
    byId('person-dialog').showModal();
  }

  /** The access list has one rank per account, so no rank below the member's highest one is offered. */
  #rankChanges(channel, nick) {
    const give = (text, mode) => ({ text, run: () => this.#chat.ranks.give(channel, nick, mode) });
    const take = (text, mode) => ({ text, run: () => this.#chat.ranks.take(channel, nick, mode) });
    const appoints = this.#chat.moderation.hasRank('o');
    const modes = channel.members.get(fold(nick))?.modes;
    // The server does not report the rank of an offline member.
    if (modes === undefined) return appoints ? [give('Make operator', 'o'), take('Take any rank', 'o')] : [];
    const operator = modes.includes('o') ? take('Take operator rank', 'o') : give('Make operator', 'o');
    const voice = modes.includes('v') ? take('Take voice', 'v') : give('Give voice', 'v');
    return [...(appoints && !/[qa]/.test(modes) ? [operator] : []), ...(/[qaoh]/.test(modes) ? [] : [voice])];
  }

  #drawPerson() {
    const { state } = this.#chat;
    const channel = state.buffers.get(state.active);
    const { name, members, absent } = channel;
    const nick = this.#person;
    this.#drawnMembers = members;
    const choice = (text, run, kind = 'small') => {
      const onclick = () => {
        if (run() !== false) byId('person-dialog').close();
      };
      return h('button', { type: 'button', class: kind, onclick }, text);
    };
    const { account = absent.get(fold(nick)), host } = members.get(fold(nick)) ?? {};
    // A guest can come back under another nick, whereas an account's ban is complete without the address.
    byId('person-address').closest('label').hidden = Boolean(account) || !host;
    const remove = (ban) => async () => {
      const options = { ban, banAddress: byId('person-address').checked, reason: byId('person-reason').value.trim() };
      const problem = await this.#chat.moderation.remove(name, { name: nick, account, host }, options);
      if (problem) this.#chat.session.note('error', problem);
    };
    const write = () => {
      this.#closeDrawers();
      this.#chat.openMember(nick);
    };
    const displayName = memberDisplayName(state, channel, nick);
    const note = accountNote({ name: nick, account: members.get(fold(nick))?.account ?? '' });
    setText(byId('person-title'), `${nameLabel(nick, displayName)}${note && `, ${note},`} in ${name}`);
    const rankChanges = this.#rankChanges(channel, nick);
    // Replacing a button would cancel a click on it, and take its focus.
    const stamp = JSON.stringify([name, account, host, rankChanges.map(({ text }) => text)]);
    if (stamp === this.#buttonsStamp) return;
    this.#buttonsStamp = stamp;
    byId('person-ranks').replaceChildren(
      choice('Write a message', write, 'primary'),
      ...rankChanges.map(({ text, run }) => choice(text, run)),
    );
    byId('person-removals').replaceChildren(choice('Remove', remove(false)), choice('Remove and ban', remove(true)));
  }
}

function byId(id) {
  return document.getElementById(id);
}
