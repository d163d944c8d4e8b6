// The dialogs: switcher between conversations, list of channels, topic, and moderation of a person.

import { matchesName, nameLabel } from './accounts/display-names.js';
import { nameNode } from './accounts/name-view.js';
import { memberDisplayName, peerDisplayName } from './accounts/profiles.js';
import { offlineMembers } from './channels/channel-info.js';
import { canCreateKept } from './channels/channel-lifetimes.js';
import { MemberSearch } from './channels/member-search.js';
import { h, screenReaderText, setText } from './dom.js';
import { fold, isChannel } from './irc.js';
import { conversationOrder } from './state.js';
import { isComposing } from './elements.js';
import { textNodes } from './markup/message-body.js';
import { unreadLabel } from './unread/unread.js';

const MAX_OPTIONS = 12;
const MAX_LISTED_CHANNELS = 200;

export class Dialogs {
  #chat;
  #closeDrawers;
  #choices = [];
  #selectedIndex = 0;
  #drawnList = null;
  #person = '';
  #drawnMembers = null;
  #memberSearch;

  constructor(chat, closeDrawers) {
    this.#chat = chat;
    this.#closeDrawers = closeDrawers;
    this.#memberSearch = new MemberSearch(chat.session);
    for (const dialog of document.querySelectorAll('dialog')) {
      for (const button of dialog.querySelectorAll('[data-close]'))
        button.addEventListener('click', () => dialog.close());
      dialog.addEventListener('click', (event) => {
        if (event.target === dialog) dialog.close();
      });
    }
    byId('switcher-query').addEventListener('input', ({ target }) => {
      this.#updateChoices();
      this.#memberSearch.start(chat.state.active, target.value.trim(), () => {
        this.#updateChoices(this.#choices[this.#selectedIndex]?.name);
      });
    });
    byId('switcher-query').addEventListener('keydown', (event) => this.#handleKey(event));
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

  openSwitcher() {
    byId('switcher-query').value = '';
    byId('switcher').showModal();
    byId('switcher-query').focus();
    this.#updateChoices();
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

  #updateChoices(selectedName) {
    const { state } = this.#chat;
    const query = byId('switcher-query').value.trim();
    const filterText = fold(query);
    const open = conversationOrder(state).map((key) => ({
      key,
      name: key === '*' ? 'Server' : state.buffers.get(key).name,
      displayName: peerDisplayName(state, state.buffers.get(key)),
      unread: state.buffers.get(key).unread,
      moreUnread: state.buffers.get(key).moreUnread,
      isForUser: state.buffers.get(key).mentions > 0 && state.buffers.get(key).level !== 'none',
    }));
    const buffer = state.buffers.get(state.active);
    const people = [...buffer.members.values(), ...offlineMembers(buffer).map((nick) => ({ nick }))]
      .filter(({ nick }) => nick !== state.nick && !state.buffers.has(fold(nick)))
      .map(({ nick }) => ({ nick, name: nick, displayName: memberDisplayName(state, buffer, nick), note: 'direct message' }));
    const positionIn = ({ name, displayName }) => (matchesName(query, name, displayName) ? 0 : fold(name).indexOf(filterText));
    const matches = [...open, ...people]
      .map((choice) => ({ ...choice, position: positionIn(choice) }))
      .filter((choice) => choice.position >= 0 && (filterText !== '' || choice.key))
      .sort((a, b) => (filterText === '' ? urgency(b) - urgency(a) : choiceRank(a) - choiceRank(b)));
    if (isChannel(query, state.support) && !state.buffers.has(filterText))
      matches.push({ channel: query, name: query, note: 'join this channel' });
    this.#choices = matches.slice(0, MAX_OPTIONS);
    const selectedIndex = this.#choices.findIndex(({ name }) => name === selectedName);
    this.#selectedIndex = Math.max(selectedIndex, 0);
    this.#drawChoices();
  }

  #drawChoices() {
    const options = this.#choices.map((choice, index) =>
      h(
        'li',
        {
          id: `option-${index}`,
          role: 'option',
          class: 'option',
          'aria-selected': String(index === this.#selectedIndex),
          onclick: () => this.#choose(choice),
        },
        h('span', { class: 'option-name' }, nameNode(choice.name, choice.displayName)),
        choice.unread > 0 ? h('span', { class: `badge${choice.isForUser ? ' for-user' : ''}` }, unreadLabel(choice)) : null,
        choice.isForUser ? screenReaderText(', has messages for you') : null,
        choice.note ? h('span', { class: 'option-note' }, choice.note) : null,
      ),
    );
    const list = byId('switcher-options');
    list.replaceChildren(
      ...(options.length > 0
        ? options
        : [h('li', { class: 'hint' }, 'Nothing found. To join a channel, start with #.')]),
    );
    const query = byId('switcher-query');
    if (options.length > 0) query.setAttribute('aria-activedescendant', `option-${this.#selectedIndex}`);
    else query.removeAttribute('aria-activedescendant');
    list.children[this.#selectedIndex]?.scrollIntoView({ block: 'nearest' });
  }

  #handleKey(event) {
    if (isComposing(event)) return;
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step && this.#choices.length > 0) {
      event.preventDefault();
      this.#selectedIndex = (this.#selectedIndex + step + this.#choices.length) % this.#choices.length;
      this.#drawChoices();
    } else if (event.key === 'Enter') {
      event.preventDefault();
      if (this.#choices[this.#selectedIndex]) this.#choose(this.#choices[this.#selectedIndex]);
    }
  }

  #choose(choice) {
    byId('switcher').close();
    this.#closeDrawers();
    if (choice.key) this.#chat.select(choice.key);
    else if (choice.channel) this.#chat.join([choice.channel]);
    else this.#chat.openMember(choice.nick);
    byId('say').focus();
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

/** Sort order of a choice: names that start with the query first, conversations before people. */
function choiceRank(choice) {
  const begins = choice.position === 0 || (choice.position === 1 && choice.name.startsWith('#'));
  return (begins ? 0 : 2) + (choice.key ? 0 : 1);
}

function byId(id) {
  return document.getElementById(id);
}

/** Orders the conversations of the switcher while its query is empty. */
function urgency({ isForUser, unread }) {
  return isForUser ? 2 : Number(unread > 0);
}
