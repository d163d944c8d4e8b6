// Shows the banner above an exposed channel, and above a private channel that no longer exists.

import { setText } from '../dom.js';
import { byId } from '../elements.js';
import { describeExposure, wasPrivate } from './known-access.js';

/** @import { ChatClient } from '../chat-client.js' */
/** @import { State } from '../types.js' */

export class PrivacyBanner {
  #chat;

  /** @param {ChatClient} chat */
  constructor(chat) {
    this.#chat = chat;
    byId('privacy-accept').addEventListener('click', () => {
      chat.session.dispatch({ type: 'accessAccepted', key: chat.state.active });
      byId('say').focus();
    });
    byId('privacy-recreate').addEventListener('click', () => this.#recreate());
  }

  /** @param {State} state */
  render(state) {
    const buffer = state.buffers.get(state.active);
    const hasVanished = Boolean(buffer?.hasVanished) && wasPrivate(state, state.active);
    const exposure = hasVanished ? '' : describeExposure(state, state.active);
    const text = hasVanished ? 'This private channel no longer exists.' : exposure;
    byId('privacy').hidden = text === '';
    setText(byId('privacy-text'), text);
    byId('privacy-accept').hidden = exposure === '';
    byId('privacy-recreate').hidden = !hasVanished;
  }

  async #recreate() {
    const { state, privateChannels, session } = this.#chat;
    const button = /** @type {HTMLButtonElement} */ (byId('privacy-recreate'));
    byId('log').focus();
    button.disabled = true;
    const problem = await privateChannels.create(state.buffers.get(state.active).name, { keep: true });
    button.disabled = false;
    if (problem) session.note('error', problem);
  }
}
