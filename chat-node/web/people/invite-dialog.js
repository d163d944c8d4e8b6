// The dialog for inviting people to the open channel.

import { nameLabel } from '../accounts/display-names.js';
import { h, reconcile, setText } from '../dom.js';
import { byId, dialogById, fieldById, onSubmit, setStatus } from '../elements.js';
import { fold } from '../irc.js';
import { DebouncedLookup } from './debounced-lookup.js';
import { addArrowNavigation, personItem } from './person-list.js';
import { endsWithSeparator, splitNames } from './typed-names.js';

/** @import { State } from '../types.js' */
/** @import { Invitations } from './invitations.js' */
/** @import { Person } from './matching.js' */
/** @import { PeopleResolver } from './resolver.js' */

const MAX_SUGGESTIONS = 8;

export class InviteDialog {
  #chat;
  #field = fieldById('invite-nick');
  #lookup = new DebouncedLookup();
  #rows = new Map();
  #channel = '';
  #isInviting = false;

  /** @param {{ state: State, people: PeopleResolver, invitations: Invitations }} chat */
  constructor(chat) {
    this.#chat = chat;
    addArrowNavigation(byId('invite-dialog'));
    byId('open-invite').addEventListener('click', () => this.#open());
    onSubmit('invite-form', () => this.#invite());
    this.#field.addEventListener('input', () => {
      this.#suggest();
      this.#lookup.schedule(() => chat.people.lookUp(this.#lastEntry().name).then(() => this.#suggest()));
    });
  }

  #open() {
    const { buffers, active } = this.#chat.state;
    this.#channel = buffers.get(active)?.name ?? '';
    setText(byId('invite-title'), `Invite to ${this.#channel}`);
    this.#field.value = '';
    this.#suggest();
    setStatus('invite-note', '');
    dialogById('invite-dialog').showModal();
    this.#field.focus();
  }

  /** Returns the name that is being typed, which is empty after a comma. */
  #lastEntry() {
    const { value } = this.#field;
    const last = splitNames(value).at(-1);
    return last && !endsWithSeparator(value) ? last : { name: '', start: value.length };
  }

  #suggest() {
    const { name: typed } = this.#lastEntry();
    const { buffers } = this.#chat.state;
    const members = buffers.get(fold(this.#channel))?.members;
    const people = typed === '' ? [] : this.#chat.people.candidates(typed).filter(({ name }) => !members?.has(fold(name)));
    const rows = people.slice(0, MAX_SUGGESTIONS).map((person) => ({ key: person.name, stamp: `${person.account} ${person.displayName}`, person }));
    const build = (/** @type {{ person: Person }} */ { person }) => personItem(person, () => this.#complete(person));
    reconcile(byId('invite-people'), this.#rows, rows, build);
  }

  /** @param {Person} person */
  #complete({ name }) {
    const earlier = this.#field.value.slice(0, this.#lastEntry().start).trimEnd();
    this.#field.value = `${earlier} @${name}, `.trimStart();
    this.#field.focus();
    this.#suggest();
  }

  /** Invites all people in the field. The names of those who could not be invited stay there. */
  async #invite() {
    if (this.#isInviting) return;
    this.#isInviting = true;
    const submitted = this.#field.value;
    setStatus('invite-note', 'Inviting…');
    const { invited, problems, remaining } = await this.#chat.invitations.invite(submitted, this.#channel);
    this.#isInviting = false;
    if (this.#field.value === submitted) this.#field.value = remaining;
    this.#suggest();
    const names = new Intl.ListFormat('en-GB').format(invited.map(({ name, displayName }) => nameLabel(name, displayName)));
    setStatus('invite-note', invited.length > 0 ? `${names} ${invited.length === 1 ? 'is' : 'are'} invited.` : '');
    byId('invite-note').append(...problems.map((text) => h('span', { class: 'problem' }, text)));
  }
}
