// Invites people to a channel, and suggests an invitation when a message mentions a non-member.

import { nameLabel } from '../accounts/display-names.js';
import { memberNames } from '../channels/channel-info.js';
import { keyOf } from '../conversations.js';
import { fold } from '../irc.js';
import { lookUpMembers } from './lookup.js';
import { isNamed, isNick } from './matching.js';
import { mentionReferences } from './typed-names.js';

/** @import { Session } from '../types.js' */
/** @import { Person } from './matching.js' */
/** @import { PeopleResolver } from './resolver.js' */

/** Maximum number of hints for one message. Each needs up to three requests. */
const MAX_HINTS = 10;

export class Invitations {
  #session;
  #resolver;

  /**
   * @param {Session} session
   * @param {PeopleResolver} resolver
   */
  constructor(session, resolver) {
    this.#session = session;
    this.#resolver = resolver;
  }

  /**
   * Invites a list of people, once every name is resolved. `remaining` lists those who were not invited.
   * @param {string} names
   * @param {string} channel
   * @returns {Promise<{ invited: Person[], problems: string[], remaining: string }>}
   */
  async invite(names, channel) {
    const { people, problem } = await this.#resolver.resolveList(names);
    if (people.length === 0) return { invited: [], problems: [`Nobody was invited. ${problem}`.trim()], remaining: names };
    const responses = await Promise.all(people.map(({ name }) => this.#session.askAsync({ command: 'INVITE', params: [name, channel] })));
    const refused = people.filter((_, index) => responses[index].refusal);
    return {
      invited: people.filter((person) => !refused.includes(person)),
      problems: [...new Set(responses.flatMap(({ refusal }) => refusal?.text ?? []))],
      remaining: refused.map(({ name }) => `@${name}`).join(', '),
    };
  }

  /**
   * Adds a hint to a channel for each non-member whom the user's message mentions with an at sign.
   * @param {{ target: string, text: string }} message
   */
  async noteSent({ target, text }) {
    const { state, dispatch, now } = this.#session;
    const key = keyOf(target);
    const buffer = state().buffers.get(key);
    // An auditorium hides who is a member.
    if (buffer?.kind !== 'channel' || !buffer.joined || buffer.isAuditorium) return;
    const isListed = (/** @type {string} */ name) => memberNames(buffer).some((member) => fold(member) === fold(name));
    const names = mentionReferences(text).map(({ readings }) => fold(readings[0].name));
    const unlisted = new Set(names.filter((name) => isNick(name) && !isListed(name)));
    for (const name of [...unlisted].slice(0, MAX_HINTS)) {
      await this.#resolver.lookUp(name);
      const person = this.#resolver.candidates(name).find((candidate) => isNamed(candidate, name));
      if (!person || isListed(person.account) || (await this.#mayBeMember(person, buffer.name))) continue;
      const label = nameLabel(person.name, person.displayName);
      const hint = `${label} does not seem to be in ${buffer.name}. Only members are notified. To invite them, type /invite @${person.name}`;
      dispatch({ type: 'note', key, kind: 'info', text: hint, now: now() });
    }
  }

  /**
   * Asks the server, because the loaded members may be incomplete. The display name finds an account under any nick.
   * @param {Person} person
   * @param {string} channel
   */
  async #mayBeMember({ name, account, displayName }, channel) {
    const isSame = (/** @type {Person} */ member) => isNamed(member, name) || (account !== '' && member.account === account);
    const responses = await Promise.all([name, displayName].filter(Boolean).map((text) => lookUpMembers(this.#session, channel, text)));
    return responses.some((members) => members === null || members.some(isSame));
  }
}
