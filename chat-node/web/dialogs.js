// The dialogs: list of channels, topic, and moderation of a person.

import { nameLabel } from './accounts/display-names.js';
import { memberDisplayName } from './accounts/profiles.js';
import { canCreateKept } from './channels/channel-lifetimes.js';
import { h, setText } from './dom.js';
import { fold, isChannel } from './irc.js';
import { textNodes } from './markup/message-body.js';

const MAX_LISTED_CHANNELS = 200;

export class Dialogs {
  #chat;
  #closeDrawers;
  #drawnList = null;
  #person = '';
  #drawnMembers = null;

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
    byId('browse-form').addEventListener('submit', (event) => {
      event.preventDefault();
      this.#join(byId('browse-query').value.trim());
    });
    byId('browse-query').addEventListener('input', () => this.#drawList());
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
    if (byId('browse').open && state.list !== this.#drawnList) this.#drawList();
    const { members } = state.buffers.get(state.active);
    if (!byId('person-dialog').open || members === this.#drawnMembers) return;
    if (members.has(fold(this.#person))) this.#drawPerson();
    else byId('person-dialog').close();
  }

  openChannelList() {
    byId('browse-query').value = '';
    byId('browse-temporary').checked = false;
    byId('browse-lifetime').hidden = !canCreateKept(this.#chat.state);
    byId('browse').showModal();
    byId('browse-query').focus();
    this.#chat.listChannels();
    this.#drawList();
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
    byId('person-reason').value = '';
    this.#drawPerson();
    byId('person-dialog').showModal();
  }

  #drawPerson() {
    const { state } = this.#chat;
    const { name, members } = state.buffers.get(state.active);
    const nick = this.#person;
    this.#drawnMembers = members;
    const has = (mode) => members.get(fold(nick))?.modes.includes(mode);
    const choice = (text, run, kind = 'small') => {
      const onclick = () => {
        if (run() !== false) byId('person-dialog').close();
      };
      return h('button', { type: 'button', class: kind, onclick }, text);
    };
    const rank = (mode, given, taken) =>
      choice(has(mode) ? taken : given, () => this.#chat.setRank(nick, mode, !has(mode)));
    const remove = (ban) => () => this.#chat.removePerson(nick, { ban, reason: byId('person-reason').value.trim() });
    const write = () => {
      this.#closeDrawers();
      this.#chat.openMember(nick);
    };
    const displayName = memberDisplayName(state, state.buffers.get(state.active), nick);
    setText(byId('person-title'), `${nameLabel(nick, displayName)} in ${name}`);
    byId('person-ranks').replaceChildren(
      choice('Write a message', write, 'primary'),
      ...(this.#chat.hasRank('o') ? [rank('o', 'Make operator', 'Take operator rank')] : []),
      rank('v', 'Give voice', 'Take voice'),
    );
    byId('person-removals').replaceChildren(choice('Remove', remove(false)), choice('Remove and ban', remove(true)));
  }

  #join(name) {
    if (name === '') return;
    const { support } = this.#chat.state;
    byId('browse').close();
    this.#closeDrawers();
    this.#chat.join(
      name
        .split(/[\s,]+/)
        .filter(Boolean)
        .map((each) => (isChannel(each, support) ? each : `#${each}`)),
      [],
      { keep: !byId('browse-temporary').checked },
    );
    byId('say').focus();
  }

  #drawList() {
    const { list, buffers } = this.#chat.state;
    this.#drawnList = list;
    const filterText = fold(byId('browse-query').value.trim().replace(/^#/, ''));
    const matches = list.channels
      .filter(({ name, topic }) => fold(name).includes(filterText) || fold(topic).includes(filterText))
      .sort((a, b) => b.people - a.people || (a.name < b.name ? -1 : 1));
    setText(byId('browse-note'), listNote(list, matches.length, filterText));
    byId('browse-list').replaceChildren(
      ...matches
        .slice(0, MAX_LISTED_CHANNELS)
        .map(({ name, people, topic }) =>
          h(
            'li',
            {},
            h(
              'button',
              { type: 'button', class: 'option channel-option', onclick: () => this.#join(name) },
              h('span', { class: 'option-name' }, name),
              h(
                'span',
                { class: 'option-note' },
                buffers.get(fold(name))?.joined ? 'joined' : `${people} ${people === 1 ? 'person' : 'people'}`,
              ),
              topic === '' ? null : h('span', { class: 'option-topic', dir: 'auto' }, topic),
            ),
          ),
        ),
    );
  }
}

function listNote(list, count, filterText) {
  if (list.loading) return 'Loading the list of channels…';
  if (list.channels.length === 0) return 'There are no public channels yet. Enter a name to create one.';
  if (count === 0) return `No public channel found. Click Join to open #${filterText}.`;
  return count > MAX_LISTED_CHANNELS
    ? `${count} channels. The ${MAX_LISTED_CHANNELS} largest are shown.`
    : `${count} ${count === 1 ? 'channel' : 'channels'}`;
}

function byId(id) {
  return document.getElementById(id);
}
