// Shows how long the open channel and its messages last: the notice above a temporary channel, and the dialog
// with the channel's details.

import { setText } from '../dom.js';
import { byId, dialogById, fieldById, setError } from '../elements.js';
import { RESTRICT_BROADCASTS_MODE, RESTRICT_TOPIC_MODE, describeRetention, formatDuration } from './channel-info.js';
import { AUDITORIUM_MODE } from './on-demand-members.js';

/** @import { ChatClient } from '../chat-client.js' */
/** @import { Buffer, ChannelInfo, State } from '../types.js' */

/** @type {Record<string, { title: string, text: string } | undefined>} */
const LIFETIMES = {
  temporary: { title: 'Temporary channel', text: 'It is deleted with its messages when the last person leaves.' },
  kept: { title: 'Kept channel', text: 'It stays, with its messages and members, when everybody is offline.' },
  registered: { title: 'Registered channel', text: 'It stays for as long as its founder’s account exists.' },
  declared: { title: 'Permanent channel', text: 'It is part of this server’s configuration.' },
};

/** @type {{ id: string, mode: string, field: keyof Buffer }[]} */
const MODE_CHECKBOXES = [
  { id: 'restrict-broadcasts', mode: RESTRICT_BROADCASTS_MODE, field: 'restrictsBroadcasts' },
  { id: 'restrict-topic', mode: RESTRICT_TOPIC_MODE, field: 'restrictsTopic' },
  { id: 'auditorium', mode: AUDITORIUM_MODE, field: 'isAuditorium' },
];

export class ChannelView {
  #chat;
  #dialog = dialogById('channel-dialog');
  /** @type {Set<symbol>} IDs of the buffers whose notice the user has dismissed. */
  #dismissed = new Set();
  /** @type {Set<string>} IDs of the checkboxes whose change awaits the server's response. Rendering skips them. */
  #pendingChanges = new Set();

  /**
   * @param {ChatClient} chat
   * @param {() => void} openSignIn
   */
  constructor(chat, openSignIn) {
    this.#chat = chat;
    byId('open-channel').addEventListener('click', () => {
      setError('channel-error', '');
      this.#dialog.showModal();
    });
    byId('temporary-dismiss').addEventListener('click', () => {
      this.#dismissed.add(this.#buffer.id);
      this.render(chat.state);
      byId('log').focus();
    });
    for (const id of ['temporary-keep', 'channel-keep']) {
      byId(id).addEventListener('click', () => {
        this.#dialog.close();
        if (chat.hasAccount) chat.lifetimes.keep(this.#buffer.name);
        else openSignIn();
      });
    }
    for (const { id, mode } of MODE_CHECKBOXES) byId(id).addEventListener('change', () => this.#changeMode(id, mode));
  }

  /** @param {State} state */
  render(state) {
    const buffer = this.#buffer;
    const info = buffer.joined ? buffer.info : undefined;
    const isTemporary = info?.lifetime === 'temporary';
    byId('temporary').hidden = !isTemporary || this.#dismissed.has(buffer.id);
    byId('open-channel').hidden = !info;
    if (!info) return this.#dialog.close();

    const { title, text } = LIFETIMES[info.lifetime] ?? { title: 'Channel', text: '' };
    const { advice, action } = isTemporary ? this.#keepOffer() : { advice: '', action: '' };
    for (const place of ['temporary', 'channel']) {
      setText(byId(`${place}-text`), `${text} ${advice}`.trim());
      setText(byId(`${place}-keep`), action);
      byId(`${place}-keep`).hidden = action === '';
    }
    setText(byId('summary-lifetime'), title);
    setText(byId('summary-retention'), summarizeRetention(info));
    setText(byId('channel-title'), `About ${buffer.name}`);
    setText(byId('channel-lifetime'), title);
    setText(byId('channel-retention'), describeRetention(info));
    byId('broadcasts-section').hidden = !('chatroom.dev/NOTIFY' in state.support);
    byId('auditorium-section').hidden = !state.support.CHANMODES?.includes(AUDITORIUM_MODE);
    for (const { id, field } of MODE_CHECKBOXES) {
      const checkbox = fieldById(id);
      checkbox.disabled = !this.#chat.hasRank('o');
      if (!this.#pendingChanges.has(id)) checkbox.checked = Boolean(buffer[field]);
    }
  }

  get #buffer() {
    const { buffers, active } = this.#chat.state;
    return /** @type {Buffer} */ (buffers.get(active));
  }

  /** Returns how this user can get the channel kept: a sentence of advice, or the label of a button. */
  #keepOffer() {
    if (!this.#chat.hasRank('o')) return { advice: 'A channel operator with an account can keep it.', action: '' };
    return { advice: '', action: this.#chat.hasAccount ? 'Keep channel' : 'Sign in to keep it' };
  }

  /**
   * @param {string} id The ID of the mode's checkbox.
   * @param {string} mode
   */
  #changeMode(id, mode) {
    this.#pendingChanges.add(id);
    const change = `${fieldById(id).checked ? '+' : '-'}${mode}`;
    this.#chat.changeMode(change, (/** @type {{ text: string } | null} */ refusal) => {
      this.#pendingChanges.delete(id);
      setError('channel-error', refusal?.text ?? '');
      if (refusal) this.render(this.#chat.state);
    });
  }
}

/** @param {ChannelInfo} info */
function summarizeRetention({ lifetime, maxAgeSeconds, maxMessages }) {
  if (maxMessages === 0) return 'No history';
  return `${lifetime === 'temporary' ? 'Up to ' : ''}${formatDuration(maxAgeSeconds)} of history`;
}
