// Renders the status lines around the message field: the message being replied to or corrected, who is
// typing, and whether the text can be sent.

import { nameLabel } from '../accounts/display-names.js';
import { isBroadcastRestricted } from '../channels/channel-info.js';
import { keyOf } from '../conversations.js';
import { setText } from '../dom.js';
import { byId, setStatus } from '../elements.js';
import { singleLinePreview } from '../markup/message-preview.js';
import { excerptOf } from '../message-view/message-parts.js';
import { planMessages } from '../messages/multiline.js';
import { findMentions } from '../notifications/mentions.js';
import { typingText } from './typing.js';

/** @import { Buffer, Outgoing, Shown, State } from '../types.js' */

export class ComposerNotes {
  #renderedSubject = '';
  #timer = 0;

  /**
   * @param {'' | 'reply' | 'correction'} mode
   * @param {Shown | undefined} item Undefined if the message being replied to is not loaded.
   */
  drawSubject(mode, item) {
    const titles = {
      '': '',
      reply: `Replying to ${nameLabel(item?.from ?? 'an earlier message', item?.displayName)}`,
      correction: 'Editing your message',
    };
    const text = mode === 'reply' ? (item?.text ?? '') : '';
    const stamp = `${titles[mode]} ${singleLinePreview(text)}`;
    if (stamp === this.#renderedSubject) return;
    this.#renderedSubject = stamp;
    byId('subject').hidden = mode === '';
    setText(byId('subject-title'), titles[mode]);
    byId('subject-text').replaceChildren(excerptOf(text, item?.from));
    byId('subject-cancel').setAttribute('aria-label', mode === 'reply' ? 'Cancel the reply' : 'Cancel editing');
  }

  /** @param {Buffer} buffer */
  drawTyping(buffer) {
    const { text, until } = typingText(buffer, Date.now());
    setText(byId('typing'), text);
    clearTimeout(this.#timer);
    if (text !== '') this.#timer = setTimeout(() => this.drawTyping(buffer), until - Date.now());
  }

  /**
   * @param {Outgoing | null} outgoing The message that Enter would send, or null if the input is not a message.
   * @param {State} state
   */
  drawHint(outgoing, state) {
    const { pieces, problem } = outgoing ? planMessages(outgoing, state) : { pieces: [], problem: '' };
    const warning = problem || (outgoing ? broadcastWarning(outgoing, state) : '');
    const splitNote = pieces.length > 1 ? `Will be sent as ${pieces.length} messages` : '';
    setStatus('say-hint', warning || splitNote, { isProblem: warning !== '' });
  }
}

/**
 * @param {Outgoing} outgoing
 * @param {State} state
 */
function broadcastWarning({ target, text }, state) {
  if (keyOf(target) !== state.active || !isBroadcastRestricted(state)) return '';
  const { here, channel } = findMentions(text, []);
  return here || channel ? 'Your @here or @channel will notify nobody: this channel restricts them.' : '';
}
