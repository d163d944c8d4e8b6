// Shows browser notifications and manages the permission for them.

import { SERVER, keyOf } from '../conversations.js';
import { describeMessage } from './notification-content.js';
import { NotificationTracker } from './notification-tracker.js';
import { PushSubscriber } from './push-subscriber.js';
import { isWebKit } from './webkit.js';
import { findConversation, WorkerNotifications } from './worker-notifications.js';

/** @import { Buffer, Session, Shown, State } from '../types.js' */
/** @import { NotificationContent } from './notification-content.js' */
/** @import { NotificationHandle } from './notification-tracker.js' */
/**
 * @typedef {object} Page
 * @property {() => void} onChange Schedules a call of `render`.
 * @property {(key: string, msgid?: string) => void} open Opens the conversation of a message.
 * @property {(query: string) => void} followLink Opens a message that may not be loaded.
 */

/** Storage key for the opt-out from notifications. The setting applies to every user of this browser. */
const DISABLED_STORAGE_KEY = 'chatroom.notifications-off';

export class Notifications {
  #storage;
  #page;
  #worker;
  #tracker = new NotificationTracker((key, buffer, item) => this.#show(key, buffer, item));
  /** @type {WeakSet<Notification>} Closed notifications, which a correction must not reopen. */
  #closed = new WeakSet();
  #isTurnedOff = false;
  #isUnsupported = !canCreateNotifications();

  /**
   * @param {Session} session
   * @param {Storage | null} device
   * @param {Page} page
   */
  constructor(session, device, page) {
    this.#storage = device;
    this.#page = page;
    this.#worker = new WorkerNotifications(page.onChange, (content) => this.#openTapped(session.state(), content));
    this.push = new PushSubscriber(session, this.#worker, device, page.onChange);
  }

  /** @returns {'unsupported' | 'insecure' | 'denied' | 'unasked' | 'off' | 'on'} */
  get status() {
    if (!isSecureContext) return 'insecure';
    return this.#isUnsupported && !this.push.isAvailable ? 'unsupported' : this.#consent;
  }

  /** The user's choice, in the browser and in the settings. */
  get #consent() {
    if (!('Notification' in window)) return 'unasked';
    if (Notification.permission === 'denied') return 'denied';
    if (this.#isTurnedOff || this.#storage?.getItem(DISABLED_STORAGE_KEY)) return 'off';
    return Notification.permission === 'granted' ? 'on' : 'unasked';
  }

  /**
   * Turns notifications on or off. Must be called from a user gesture, because it may prompt for permission.
   * @param {boolean} isOn
   */
  async setEnabled(isOn) {
    try {
      if (isOn) this.#storage?.removeItem(DISABLED_STORAGE_KEY);
      else this.#storage?.setItem(DISABLED_STORAGE_KEY, 'yes');
      this.#isTurnedOff = !isOn && !this.#storage;
    } catch {
      this.#isTurnedOff = !isOn;
    }
    if (this.status === 'unasked') await Notification.requestPermission();
    this.#page.onChange();
    await this.push.update(this.#consent);
  }

  /** @param {State} state */
  render(state) {
    this.push.update(this.#consent);
    this.#tracker.update(state);
    if (this.push.isAvailable) this.#worker.closeObsolete(state);
  }

  /**
   * @param {State} state
   * @param {NotificationContent} content
   */
  #openTapped(state, content) {
    const buffer = findConversation(state, content);
    const key = buffer?.kind === 'server' ? SERVER : keyOf(buffer?.name ?? content.conversation);
    const isLinkValid = content.query !== '' && key === content.conversation;
    if (isLinkValid) this.#page.followLink(content.query);
    else if (buffer) this.#page.open(key, content.msgid);
  }

  /**
   * @param {() => string | undefined} key
   * @param {Buffer} buffer
   * @param {Shown} item
   * @returns {NotificationHandle | null}
   */
  #show(key, buffer, item) {
    // The service worker has to know what a tab has shown, because the same message may be pushed too.
    if (this.status === 'on' && this.push.isAvailable && this.#worker.isStarted) {
      return this.#worker.show(buffer, item, { expectsPush: this.push.status !== 'failed' });
    }
    let current = this.#create(key, buffer, item);
    if (!current) return null;
    return {
      update: (corrected) => {
        if (!current || this.#closed.has(current)) return;
        if (isWebKit()) current.close();
        current = this.#create(key, buffer, corrected) ?? current;
      },
      close: () => current?.close(),
    };
  }

  /**
   * @param {() => string | undefined} key
   * @param {Buffer} buffer
   * @param {Shown} item
   */
  #create(key, buffer, item) {
    if (this.status !== 'on') return null;
    const { title, body, msgid, id } = describeMessage(buffer, item);
    // A notification silently replaces one with the same tag: that of another tab, or of an earlier version.
    const tag = msgid || id;
    try {
      const notification = new Notification(title, { body, tag, icon: 'icon.svg' });
      notification.addEventListener('close', () => this.#closed.add(notification));
      notification.addEventListener('click', () => {
        window.focus();
        this.#page.open(key() ?? '', item.msgid);
        notification.close();
      });
      return notification;
    } catch {
      this.#isUnsupported = true;
      return null;
    }
  }
}

/**
 * Returns whether a page can create notifications. Chrome for Android has the API, but its constructor always throws.
 * The constructor is tried only while the page has no permission, so that nothing is shown.
 */
function canCreateNotifications() {
  try {
    if (isSecureContext && Notification.permission === 'default') new Notification('').close();
    return true;
  } catch {
    return false;
  }
}
