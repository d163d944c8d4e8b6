// The dialog for going to a conversation or a person (Ctrl+K).

import { nameNode } from '../accounts/name-view.js';
import { MemberSearch } from '../channels/member-search.js';
import { keyOf } from '../conversations.js';
import { h, screenReaderText, setText } from '../dom.js';
import { byId, dialogById, fieldById, isComposing } from '../elements.js';
import { OptionList } from '../option-list.js';
import { unreadLabel } from '../unread/unread.js';
import { DebouncedLookup } from './debounced-lookup.js';
import { defaultOption, stepOption } from './matching.js';
import { isForUser, switcherChoices } from './switcher-choices.js';
import { tidyName } from './typed-names.js';

/** @import { ChatClient } from '../chat-client.js' */
/** @import { SwitcherChoice } from './switcher-choices.js' */

export class Switcher {
  #chat;
  #closeDrawers;
  #field = fieldById('switcher-query');
  #optionList = new OptionList(this.#field, byId('switcher-options'), (index) => this.#choose(this.#choices[index]));
  #lookup = new DebouncedLookup();
  /** @type {SwitcherChoice[]} */
  #choices = [];
  /** The name of the choice that the user has selected with the keyboard, or an empty string. */
  #selectedName = '';

  /**
   * @param {ChatClient} chat
   * @param {() => void} closeDrawers
   */
  constructor(chat, closeDrawers) {
    this.#chat = chat;
    this.#closeDrawers = closeDrawers;
    const memberSearch = new MemberSearch(chat.session);
    byId('open-switcher').addEventListener('click', () => this.open());
    this.#field.addEventListener('keydown', (event) => this.#handleKey(event));
    this.#field.addEventListener('input', () => {
      const query = this.#query;
      this.#selectedName = '';
      this.#update();
      if (!query.startsWith('#')) this.#lookup.schedule(() => chat.people.lookUp(query).then(() => this.#update()));
      // Only a search of the members finds the guests of a large channel.
      memberSearch.start(chat.state.active, query, () => this.#update());
    });
  }

  open() {
    this.#field.value = '';
    this.#selectedName = '';
    dialogById('switcher').showModal();
    this.#field.focus();
    this.#update();
  }

  get #query() {
    const text = this.#field.value.trim();
    return text.startsWith('#') ? text : tidyName(text);
  }

  /** Whether the server can add no more choices. */
  get #isComplete() {
    return this.#query.startsWith('#') || this.#chat.people.isLookedUp(this.#query);
  }

  get #selectedIndex() {
    const index = this.#choices.findIndex(({ name }) => name === this.#selectedName);
    return index >= 0 ? index : defaultOption(this.#choices, this.#query, { isComplete: this.#isComplete });
  }

  #update() {
    const query = this.#query;
    this.#choices = switcherChoices(this.#chat.state, query, query === '' ? [] : this.#chat.people.candidates(query));
    this.#draw();
  }

  #draw() {
    const options = this.#choices.map(({ name, displayName, note, buffer }) => {
      const isUrgent = buffer && isForUser(buffer);
      const content = [
        h('span', { class: 'option-name' }, nameNode(name, displayName)),
        buffer?.unread ? h('span', { class: `badge${isUrgent ? ' for-user' : ''}` }, unreadLabel(buffer)) : null,
        isUrgent ? screenReaderText(', has messages for you') : null,
        note ? h('span', { class: 'option-note' }, note) : null,
      ];
      return { key: buffer?.id ?? name, content };
    });
    this.#optionList.draw(options, this.#selectedIndex);
    const hint = this.#isComplete ? 'Nothing found. To join a channel, start with #.' : 'Searching…';
    setText(byId('switcher-note'), options.length === 0 ? hint : '');
  }

  /** @param {KeyboardEvent} event */
  #handleKey(event) {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 1 }[event.key];
    if (!step || isComposing(event) || this.#choices.length === 0) return;
    event.preventDefault();
    const index = this.#selectedIndex;
    if (event.key === 'Enter' && index >= 0) return this.#choose(this.#choices[index]);
    this.#selectedName = this.#choices[stepOption(index, step, this.#choices.length)].name;
    this.#draw();
  }

  /** @param {SwitcherChoice} choice */
  #choose({ name, buffer, person }) {
    dialogById('switcher').close();
    this.#closeDrawers();
    if (buffer) this.#chat.select(keyOf(buffer.name));
    else if (person) this.#chat.openDirect(name, person.account);
    else this.#chat.join([name]);
    byId('say').focus();
  }
}
