// Renders the files of a message: images inline, and other files with their name and size.
//
// A preview has its final size before anything loads. It loads from and links to the page's own origin, whatever host
// the message specifies. A link to another host gets a preview only after the room has confirmed that it has the file,
// which is the case if the room has moved.

import { h, icon, setText } from '../dom.js';
import { formatTypeAndSize } from './file-labels.js';
import { fileHostOf, findFileLinks, isHostedAt, previewSize } from './file-links.js';
import { fetchFileInfo } from './file-requests.js';
import { whenAuthorized } from './file-session.js';
import { confirmFiles, isConfirmed, withCurrentLinks } from './moved-files.js';

/** @import { Item, State } from '../types.js' */
/** @import { FileLink } from './file-links.js' */

/** Distance from the visible part of the log at which files start loading. */
const PRELOAD_MARGIN_PX = 800;
const RETRY_INTERVAL_MS = 15_000;
/** Maximum number of failed downloads of a stored image. A corrupt image is indistinguishable from a failed request. */
const MAX_IMAGE_FAILURES = 5;
const PROBLEMS = { deleted: 'Deleted or private', unavailable: 'Unavailable now' };

export class FilePreviews {
  /** Increases whenever `filesOf` may return other files for the same message. */
  revision = 0;
  #onChange;
  #observer;
  /** The room's upload URL, or an empty string if files are turned off. */
  #fileHost = '';
  /** @type {WeakMap<Element, () => Promise<boolean>>} Each loader resolves to false if it must be retried. */
  #loaders = new WeakMap();
  /** @type {WeakMap<Item, FileLink[]>} */
  #parsedLinks = new WeakMap();

  /**
   * @param {HTMLElement} log The scrolling element that contains the messages.
   * @param {() => void} onChange Called when a response has changed `revision`.
   */
  constructor(log, onChange) {
    this.#onChange = onChange;
    this.#observer = new IntersectionObserver(
      (entries) => {
        for (const { target, isIntersecting } of entries) if (isIntersecting) this.#load(target);
      },
      { root: log, rootMargin: `${PRELOAD_MARGIN_PX}px 0px` },
    );
  }

  /** @param {State} state */
  noteState(state) {
    // The token is briefly missing while a new session registers.
    const fileHost = fileHostOf(state) || (state.status.phase === 'online' ? '' : this.#fileHost);
    if (fileHost !== this.#fileHost) this.revision += 1;
    this.#fileHost = fileHost;
  }

  /**
   * Returns the files of a message that get a preview.
   * @param {Item} item
   */
  filesOf(item) {
    return this.#linksOf(item).filter((link) => this.#belongsToRoom(link));
  }

  /**
   * Gives the links to the room's files its current URL.
   * @param {string} text
   */
  withCurrentLinks(text) {
    return withCurrentLinks(text, this.#fileHost);
  }

  /**
   * Returns a text that changes whenever the previews of a message must be rebuilt. That includes the delivery of an own
   * message, whose file may have been deleted while it waited.
   * @param {Item} item
   */
  stampOf(item) {
    return this.#linksOf(item)
      .map((link) => `${link.href} ${this.#belongsToRoom(link)} ${this.#fileHost} ${item.state}`)
      .join(' ');
  }

  /**
   * Returns the element with a message's previews, or null if the message links to no file.
   * @param {Item} item
   */
  build(item) {
    const links = this.#linksOf(item);
    if (links.length === 0) return null;
    const files = this.filesOf(item);
    const imageCount = files.filter(({ isImage }) => isImage).length;
    const previews = files.map((file) => this.#buildPreview(file, imageCount));
    const element = h('div', { class: 'files', 'data-stamp': this.stampOf(item) }, ...previews);
    const unconfirmed = links.filter((link) => !files.includes(link));
    if (unconfirmed.length > 0) this.#loadWhenNear(element, () => this.#confirm(unconfirmed));
    return element;
  }

  /** @param {Item} item */
  #linksOf(item) {
    if (this.#fileHost === '') return [];
    const links = this.#parsedLinks.get(item) ?? findFileLinks(item);
    this.#parsedLinks.set(item, links);
    return links;
  }

  /** @param {FileLink} link */
  #belongsToRoom(link) {
    const uploadUrls = [this.#fileHost, new URL('files', document.baseURI).href];
    return isConfirmed(link) || uploadUrls.some((url) => isHostedAt(link, url));
  }

  /**
   * Asks the room whether it has the files of links to other hosts.
   * @param {FileLink[]} links
   */
  async #confirm(links) {
    const isAnswered = await confirmFiles(links);
    if (links.some(isConfirmed)) {
      this.revision += 1;
      this.#onChange();
    }
    return isAnswered;
  }

  /**
   * @param {FileLink} file
   * @param {number} imageCount
   */
  #buildPreview(file, imageCount) {
    const name = h('bdi', { class: 'file-name' }, file.name);
    const detail = h('span', { class: 'file-detail' });
    const preview = h(
      'a',
      { class: file.isImage ? 'file image' : 'file', href: file.path, target: '_blank', rel: 'noopener' },
      icon(file.isImage ? 'image' : 'file'),
      h('span', { class: 'file-label' }, name, ' ', detail),
    );
    if (file.isImage) {
      const { width, height } = previewSize(file.dimensions, imageCount);
      preview.style.width = `${width}px`;
      preview.style.aspectRatio = `${width} / ${height}`;
    }
    let imageFailures = 0;
    this.#loadWhenNear(preview, async () => {
      if (file.isImage && !preview.querySelector('img')) preview.append(buildImage(file));
      const info = await fetchFileInfo(file);
      // The log is a live region, but details that load while the user scrolls are not news.
      preview.setAttribute('aria-live', 'off');
      preview.dataset.status = info.status;
      if (info.status === 'stored') {
        preview.title = info.name;
        setText(name, info.name);
        setText(detail, formatTypeAndSize(info));
      } else {
        setText(detail, PROBLEMS[info.status]);
      }
      if (info.status === 'deleted') {
        preview.removeAttribute('href');
        preview.querySelector('img')?.remove();
      }
      if (info.status !== 'stored' || !file.isImage) return info.status !== 'unavailable';
      if (await hasLoaded(preview.querySelector('img'))) return true;
      imageFailures += 1;
      return imageFailures >= MAX_IMAGE_FAILURES;
    });
    return preview;
  }

  /**
   * @param {Element} element
   * @param {() => Promise<boolean>} loader
   */
  #loadWhenNear(element, loader) {
    this.#loaders.set(element, loader);
    this.#observer.observe(element);
  }

  /** @param {Element} element */
  async #load(element) {
    this.#observer.unobserve(element);
    const isDone = await this.#loaders.get(element)?.();
    if (!isDone) setTimeout(() => element.isConnected && this.#observer.observe(element), RETRY_INTERVAL_MS);
  }
}

/**
 * Waits for an image, and returns whether it has loaded.
 * @param {HTMLImageElement | null} image Null if the image has already failed and removed itself.
 * @returns {Promise<boolean>}
 */
async function hasLoaded(image) {
  if (!image || (image.src && image.complete)) return Boolean(image?.naturalWidth);
  return new Promise((resolve) => {
    image.addEventListener('load', () => resolve(true));
    image.addEventListener('error', () => resolve(false));
  });
}

/**
 * Returns an image that covers its parent once it has loaded, and removes itself if it cannot be loaded. The image has
 * no alternative text, because the file's name is next to it.
 * @param {FileLink} file
 * @returns {HTMLElement}
 */
export function buildImage({ path }) {
  const image = h('img', { class: 'file-image', alt: '', draggable: 'false' });
  image.addEventListener('load', () => image.classList.add('loaded'));
  image.addEventListener('error', () => image.remove());
  whenAuthorized().then(() => image.setAttribute('src', path));
  return image;
}
