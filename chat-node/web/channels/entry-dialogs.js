// Dialogs for entering a channel key, and for creating a temporary channel when no more channels can be kept.

import { setText } from '../dom.js';
import { byId, dialogById, fieldById, onSubmit } from '../elements.js';

/** @import { ChatClient } from '../chat-client.js' */

export class EntryDialogs {
  #channel = '';
  /** @type {string[]} The channels that the server has refused to create as kept channels. */
  #refusedChannels = [];

  /** @param {ChatClient} chat */
  constructor(chat) {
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
}
