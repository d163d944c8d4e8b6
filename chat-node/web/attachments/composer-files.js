// Attaches files to the draft when the user pastes, drops or picks them, and offers to attach a long text as a file.

import { setText } from '../dom.js';
import { byId, fieldById, setStatus } from '../elements.js';
import { FILE_HOST } from '../irc.js';
import { AttachmentList } from './attachment-list.js';
import { pastedFiles, splitLongDraft } from './pasting.js';

/** @import { Attachments } from './attachments.js' */
/**
 * @typedef {object} Composer
 * @property {() => import('../types.js').State} state
 * @property {() => boolean} isCorrecting
 * @property {(text: string) => boolean} isTooLong
 * @property {(text: string) => void} replaceText
 */

const QUEUED_NOTE = 'Your message will be sent when the upload finishes.';

export class ComposerFiles {
  #attachments;
  #composer;
  #list;
  #field = fieldById('say');
  #problem = '';
  #latestPaste = '';
  /** Number of elements that a drag has entered and not left. */
  #dragDepth = 0;

  /**
   * @param {Attachments} attachments
   * @param {Composer} composer
   */
  constructor(attachments, composer) {
    this.#attachments = attachments;
    this.#composer = composer;
    this.#list = new AttachmentList(attachments);
    const picker = fieldById('file-picker');
    byId('attach').addEventListener('click', () => (this.#refusal ? this.showProblem(this.#refusal) : picker.click()));
    picker.addEventListener('change', () => {
      this.#attach(Array.from(picker.files ?? []));
      picker.value = '';
    });
    byId('attach-text').addEventListener('click', () => this.#attachText());
    document.addEventListener('paste', (event) => this.#handlePaste(event));
    for (const type of /** @type {const} */ (['dragenter', 'dragover', 'dragleave', 'drop'])) {
      document.addEventListener(type, (event) => this.#handleDrag(event));
    }
    // `dragleave` is lost if the element under the pointer is removed. Pointer events resume when the drag ends.
    document.addEventListener('pointermove', () => this.#dragDepth > 0 && this.#setDragDepth(0));
    window.addEventListener('beforeunload', (event) => {
      if (attachments.hasQueuedMessages) event.preventDefault();
    });
  }

  render() {
    byId('attach').hidden = !this.#isEnabled;
    this.#list.render(this.#composer.isCorrecting() ? [] : this.#attachments.current);
    const note = this.#problem || (this.#attachments.isQueued ? QUEUED_NOTE : '');
    setStatus('attachment-note', note, { isProblem: this.#problem !== '' });
  }

  /** Shows or hides the offer to attach the text as a file. */
  drawOffer() {
    const canAttach = this.#isEnabled && !this.#composer.isCorrecting();
    byId('attach-text').hidden = !(canAttach && this.#composer.isTooLong(this.#field.value));
  }

  /** @param {string} problem An empty string removes the previous problem. */
  showProblem(problem) {
    this.#problem = problem;
    this.render();
  }

  /** Cancels the sending of a message that waits for its uploads, because the user is changing the message. */
  noteEdit() {
    this.#attachments.unqueue();
  }

  get #isEnabled() {
    return FILE_HOST in this.#composer.state().support;
  }

  get #refusal() {
    const whileCorrecting = 'Files cannot be added to an existing message. Finish or cancel editing first.';
    return this.#attachments.refusal || (this.#composer.isCorrecting() ? whileCorrecting : '');
  }

  /** @param {File[]} files */
  #attach(files) {
    if (files.length === 0) return;
    this.showProblem('');
    const problem = this.#refusal || this.#attachments.add(files);
    if (problem) this.showProblem(problem);
    this.#field.focus();
  }

  #attachText() {
    const { content, comment } = splitLongDraft(this.#field.value, this.#latestPaste, this.#composer.isTooLong);
    const file = new File([content], 'pasted-text.txt', { type: 'text/plain; charset=utf-8' });
    this.showProblem('');
    const problem = this.#refusal || this.#attachments.checkSize(file) || this.#attachments.add([file]);
    if (problem === '') this.#composer.replaceText(comment);
    else this.showProblem(problem);
    this.#field.focus();
  }

  /** @param {ClipboardEvent} event */
  #handlePaste(event) {
    if (!event.clipboardData || !isComposerUsable()) return;
    this.#latestPaste = event.clipboardData.getData('text/plain');
    const files = pastedFiles(event.clipboardData);
    if (files.length > 0) event.preventDefault();
    this.#attach(files);
  }

  /** @param {DragEvent} event */
  #handleDrag(event) {
    const { type, dataTransfer } = event;
    if (!dataTransfer?.types.includes('Files')) return;
    // By default, the browser would leave the page to display the file.
    event.preventDefault();
    dataTransfer.dropEffect = isComposerUsable() ? 'copy' : 'none';
    if (type === 'dragenter') this.#setDragDepth(this.#dragDepth + 1);
    if (type === 'dragleave') this.#setDragDepth(Math.max(0, this.#dragDepth - 1));
    if (type !== 'drop') return;
    this.#setDragDepth(0);
    const hasFolder = Array.from(dataTransfer.items).some((item) => item.webkitGetAsEntry()?.isDirectory);
    if (hasFolder) this.showProblem(this.#refusal || 'A folder cannot be shared. Attach its files, or an archive of it.');
    else this.#attach(Array.from(dataTransfer.files));
  }

  /** @param {number} depth */
  #setDragDepth(depth) {
    const { buffers, active } = this.#composer.state();
    this.#dragDepth = depth;
    byId('drop-zone').hidden = depth === 0 || !isComposerUsable();
    const text = this.#refusal || `Drop to attach to your message to ${buffers.get(active)?.name}`;
    setText(byId('drop-zone'), depth === 0 ? '' : text);
  }
}

function isComposerUsable() {
  return !byId('room').hidden && byId('archived').hidden && !document.querySelector('dialog[open]');
}
