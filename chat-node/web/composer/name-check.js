// Resolves the display names in the message field before its text is sent: in mentions, and in commands such as /msg.

import { isChannel } from '../irc.js';
import { DebouncedLookup } from '../people/debounced-lookup.js';
import { commandReferences, mentionReferences } from '../people/typed-names.js';

/** @import { ChatClient } from '../chat-client.js' */

export class NameCheck {
  #chat;
  #field;
  #replace;
  #lookup = new DebouncedLookup();
  #isResolving = false;

  /**
   * @param {ChatClient} chat
   * @param {{ value: string }} field
   * @param {(text: string) => void} replace Sets the text of the field.
   */
  constructor(chat, field, replace) {
    this.#chat = chat;
    this.#field = field;
    this.#replace = replace;
  }

  /** Looks up the names while the user types, so that sending rarely waits for the server. */
  noteInput() {
    this.#lookup.schedule(() => this.#chat.people.prefetch(this.#references()));
  }

  /**
   * Calls `send` once the names are resolved, synchronously if possible. The text stays a draft if the user cancels,
   * edits it or opens another conversation in the meantime. Text that the user appends becomes the next draft.
   * @param {() => void} send
   */
  async resolve(send) {
    const { people, session, state } = this.#chat;
    const text = this.#field.value;
    if (this.#isResolving) return;
    const references = this.#references();
    if (people.isResolved(text, references)) return send();
    this.#isResolving = true;
    const resolved = await people.resolveText(text, references);
    this.#isResolving = false;
    if (resolved === null || this.#chat.state.nick === '') return;
    if (!this.#field.value.startsWith(text) || this.#chat.state.active !== state.active) {
      return session.note('error', `Your text for ${state.active} was not sent, because you edited it or left the conversation. Send it again.`);
    }
    const appended = this.#field.value.slice(text.length);
    this.#replace(resolved);
    send();
    if (appended !== '') this.#replace(this.#field.value + appended);
  }

  #references() {
    const text = this.#field.value;
    if (this.#chat.isSecret(text)) return [];
    const action = this.#chat.parse(text);
    const isChannelMessage = action?.do === 'message' && isChannel(action.target, this.#chat.state.support);
    return isChannelMessage ? mentionReferences(text) : commandReferences(text);
  }
}
