// The lines around the message field: what is replied to or corrected, who is typing, and whether the text can be sent.

import { setText } from './dom.js';
import { byId } from './elements.js';
import { excerptOf, oneLine } from './message-parts.js';
import { planMessages } from './multiline.js';
import { typingText } from './typing.js';

/** @import { Buffer, Outgoing, Shown, State } from './types.js' */

export class ComposerNotes {
  #drawnSubject = '';
  #timer = 0;

  /**
   * @param {'' | 'reply' | 'correction'} mode
   * @param {Shown | undefined} item Missing if the message that is replied to is not loaded.
   */
  drawSubject(mode, item) {
    const titles = {
      '': '',
      reply: `Replying to ${item?.from ?? 'an earlier message'}`,
      correction: 'Editing your message',
    };
    const text = mode === 'reply' ? (item?.text ?? '') : '';
    const stamp = `${titles[mode]} ${oneLine(text)}`;
    if (stamp === this.#drawnSubject) return;
    this.#drawnSubject = stamp;
    byId('subject').hidden = mode === '';
    setText(byId('subject-title'), titles[mode]);
    byId('subject-text').replaceChildren(excerptOf(text));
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
   * @param {Outgoing | null} outgoing What Enter would send, if that is a message.
   * @param {State} state
   */
  drawHint(outgoing, state) {
    const { pieces, problem } = outgoing ? planMessages(outgoing, state) : { pieces: [], problem: '' };
    setText(byId('say-hint'), problem || (pieces.length > 1 ? `Will be sent as ${pieces.length} messages` : ''));
    byId('say-hint').classList.toggle('problem', problem !== '');
  }
}
