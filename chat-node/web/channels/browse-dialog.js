// The dialog that lists the public channels, and joins or creates a channel.

import { h, reconcile, setText } from '../dom.js';
import { byId, dialogById, fieldById, onSubmit, setError } from '../elements.js';
import { fold } from '../irc.js';
import { canCreateKept } from './channel-lifetimes.js';
import { readChannelNames } from './channel-names.js';

/** @import { ChatClient } from '../chat-client.js' */
/** @typedef {{ name: string, people: number, topic: string }} ListedChannel */
/** @typedef {{ loading: boolean, channels: ListedChannel[] }} ChannelList */
/** @typedef {{ name: string, note: string, topic: string }} Row */

const MAX_LISTED_CHANNELS = 200;

export class BrowseDialog {
  #chat;
  #closeDrawers;
  #dialog = dialogById('browse');
  #field = fieldById('browse-query');
  #private = fieldById('browse-private');
  /** @type {ChannelList | undefined} */
  #drawnList;
  /** @type {Map<string, { element: HTMLElement, stamp: unknown }>} */
  #drawnRows = new Map();
  #isCreating = false;

  /**
   * @param {ChatClient} chat
   * @param {() => void} closeDrawers
   */
  constructor(chat, closeDrawers) {
    this.#chat = chat;
    this.#closeDrawers = closeDrawers;
    byId('open-browse').addEventListener('click', () => this.open());
    onSubmit('browse-form', () => this.#submit());
    this.#dialog.addEventListener('input', () => {
      setError('browse-error', '');
      this.#draw();
    });
  }

  open() {
    this.#field.value = '';
    this.#private.checked = false;
    fieldById('browse-temporary').checked = false;
    byId('browse-lifetime').hidden = !canCreateKept(this.#chat.state);
    setError('browse-error', '');
    this.#dialog.showModal();
    this.#field.focus();
    this.#chat.listChannels();
    this.#draw();
  }

  render() {
    if (this.#dialog.open && this.#chat.state.list !== this.#drawnList) this.#draw();
  }

  get #lifetime() {
    return { keep: !fieldById('browse-temporary').checked };
  }

  #submit() {
    const names = readChannelNames(this.#field.value);
    if (this.#isCreating) return;
    if (names.length === 0) setError('browse-error', 'Type the name of a channel.');
    else if (!this.#private.checked) this.#join(names);
    else if (names.length > 1) setError('browse-error', 'Create one private channel at a time. A name cannot contain a comma.');
    else this.#createPrivate(names[0]);
  }

  /** @param {string[]} names */
  #join(names) {
    this.#chat.join(names, [], this.#lifetime);
    this.#close();
  }

  /** @param {string} name */
  async #createPrivate(name) {
    this.#isCreating = true;
    this.#draw();
    const problem = await this.#chat.privateChannels.create(name, this.#lifetime);
    this.#isCreating = false;
    this.#draw();
    if (problem === '') this.#close();
    else if (this.#dialog.open) setError('browse-error', problem);
    else this.#chat.session.note('error', problem);
  }

  #close() {
    this.#dialog.close();
    this.#closeDrawers();
    byId('say').focus();
  }

  #draw() {
    /** @type {ChannelList} */
    const list = this.#chat.state.list;
    this.#drawnList = list;
    const names = readChannelNames(this.#field.value).join(', ');
    const words = fold(this.#field.value.trim().replace(/^#/, ''));
    const isPrivate = this.#private.checked;
    const matches = (isPrivate ? [] : list.channels)
      .filter(({ name, topic }) => fold(name).includes(fold(names.slice(1))) || fold(topic).includes(words))
      .sort((a, b) => b.people - a.people || (a.name < b.name ? -1 : 1));
    const creationNote = this.#isCreating ? 'Creating the channel…' : names && `The channel will be called ${names}.`;
    setText(byId('browse-submit'), isPrivate ? 'Create' : 'Join');
    setText(byId('browse-note'), isPrivate ? creationNote : summarize(list, matches.length, names));
    const rows = matches.slice(0, MAX_LISTED_CHANNELS).map(({ name, people, topic }) => {
      const size = `${people} ${people === 1 ? 'person' : 'people'}`;
      const note = this.#chat.state.buffers.get(fold(name))?.joined ? 'joined' : size;
      return { key: name, stamp: `${note}\n${topic}`, name, note, topic };
    });
    reconcile(byId('browse-list'), this.#drawnRows, rows, (/** @type {Row} */ row) => this.#buildRow(row));
  }

  /** @param {Row} row */
  #buildRow({ name, note, topic }) {
    const button = h(
      'button',
      { type: 'button', class: 'option channel-option', onclick: () => this.#join([name]) },
      h('span', { class: 'option-name' }, name),
      h('span', { class: 'option-note' }, note),
      topic === '' ? null : h('span', { class: 'option-topic', dir: 'auto' }, topic),
    );
    return h('li', {}, button);
  }
}

/**
 * @param {ChannelList} list
 * @param {number} count The number of channels that match.
 * @param {string} names The channels that the user has typed.
 */
function summarize({ loading }, count, names) {
  if (loading) return 'Loading the list of channels…';
  if (count === 0 && names === '') return 'There are no public channels yet. Enter a name to create one.';
  if (count === 0) return `No public channel found. Click Join to open ${names}.`;
  if (count > MAX_LISTED_CHANNELS) return `${count} channels. The ${MAX_LISTED_CHANNELS} largest are shown.`;
  return `${count} ${count === 1 ? 'channel' : 'channels'}`;
}
