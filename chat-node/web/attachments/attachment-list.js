// Renders the attachments above the message field, with their progress and their buttons.

import { h, icon, reconcile, screenReaderText, setText } from '../dom.js';
import { byId } from '../elements.js';
import { formatSize, isolate } from './file-labels.js';
import { parseFileLink } from './file-links.js';
import { buildImage } from './file-previews.js';

/** @import { Attachment, Attachments } from './attachments.js' */
/** @typedef {{ attachment: Attachment }} Entry */

export class AttachmentList {
  #attachments;
  #elements = new Map();

  /** @param {Attachments} attachments */
  constructor(attachments) {
    this.#attachments = attachments;
  }

  /** @param {Attachment[]} shown */
  render(shown) {
    const newlyFailed = shown.find(
      ({ id, status }) => status === 'failed' && this.#elements.get(id)?.element.dataset.status !== status,
    );
    const revealed = newlyFailed ?? shown.findLast(({ id }) => !this.#elements.has(id));
    reconcile(
      byId('attachments'),
      this.#elements,
      shown.map((attachment) => ({ key: attachment.id, stamp: describe(attachment), attachment })),
      (/** @type {Entry} */ entry) => update(this.#build(entry), entry),
      update,
    );
    if (revealed) this.#elements.get(revealed.id).element.scrollIntoView({ block: 'nearest' });
    // Screen readers announce this summary, which omits the percentages.
    const summaries = shown.map(({ name, status, problem }) => `${isolate(name)}: ${status === 'failed' ? problem : status}`);
    setText(byId('attachment-summary'), summaries.join(', '));
  }

  /** @param {Entry} entry */
  #build({ attachment }) {
    const { name } = attachment;
    // Each button disappears when it is used, so the focus moves to the message field.
    const handler = (/** @type {'retry' | 'remove'} */ action) => () => {
      this.#attachments[action](attachment);
      byId('say').focus();
    };
    const retry = { type: 'button', class: 'small retry', 'aria-label': `Retry ${name}`, onclick: handler('retry') };
    const onchange = () => this.#attachments.chooseOriginal(attachment, original.checked);
    const original = h('input', { type: 'checkbox', onchange });
    const choice = h('label', { class: 'check original' }, original, 'Send original', screenReaderText(` of ${name}`));
    return h(
      'li',
      { class: 'attachment' },
      h('span', { class: 'thumbnail' }, icon('file')),
      h('span', { class: 'file-label' }, h('bdi', { class: 'file-name' }), h('span', { class: 'file-detail' }), choice),
      h('progress', { 'aria-label': `Upload of ${name}` }),
      h('button', retry, 'Retry'),
      h('button', { type: 'button', class: 'tool remove', onclick: handler('remove') }, icon('close')),
    );
  }
}

/**
 * Updates an attachment's element in place, so that progress does not interrupt a click or move the focus.
 * @param {HTMLElement} element
 * @param {Entry} entry
 */
function update(element, { attachment }) {
  const { name, status, progress = 0, file, url = '', image } = attachment;
  const part = (/** @type {string} */ selector) => /** @type {HTMLElement} */ (element.querySelector(selector));
  const isPending = status !== 'uploaded' && status !== 'failed';
  element.dataset.status = status;
  setText(part('.file-name'), name);
  part('.file-name').title = name;
  setText(part('.file-detail'), describe(attachment));
  part('.original').hidden = !image;
  part('progress').hidden = status !== 'uploading';
  part('progress').setAttribute('value', String(progress));
  part('.retry').hidden = status !== 'failed' || !file;
  part('.remove').title = isPending ? 'Cancel' : 'Remove';
  part('.remove').setAttribute('aria-label', `${isPending ? 'Cancel the upload of' : 'Remove'} ${name}`);
  const link = parseFileLink(url);
  if (link?.isImage && !element.querySelector('img')) part('.thumbnail').append(buildImage(link));
  return element;
}

/** @param {Attachment} attachment */
function describe({ status, bytes, progress = 0, problem = '', image }) {
  const location = image?.usesOriginal ? 'with any location' : 'without location';
  const size = image ? `${formatSize(bytes)}, ${location}` : formatSize(bytes);
  const uploading = `${Math.floor(progress * 100)}% of ${size}`;
  return { preparing: 'Preparing…', waiting: 'Waiting…', uploading, uploaded: size, failed: problem }[status];
}
