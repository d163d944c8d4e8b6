// Shows browser notifications and manages the permission for them.

import { NotificationTracker } from './notification-tracker.js';
import { singleLinePreview } from './message-parts.js';

/** @import { NotificationHandle } from './notification-tracker.js' */
/** @import { Buffer, Shown, State } from './types.js' */

/** Storage key for the opt-out from notifications. The setting applies to every user of this browser. */
const DISABLED_STORAGE_KEY = 'chatroom.notifications-off';

export class Notifications {
  #storage;
  #open;
  #tracker = new NotificationTracker((key, buffer, item) => this.#show(key, buffer, item));
  /** @type {WeakSet<Notification>} Closed notifications, which a correction must not reopen. */
  #closed = new WeakSet();
  #isTurnedOff = false;
  #isUnsupported = !canCreateNotifications();

  /**
   * @param {Storage | null} device
   * @param {(key: string, msgid?: string) => void} open Opens the conversation of a message.
   */
  constructor(device, open) {
    this.#storage = device;
    this.#open = open;
  }

  /** @returns {'unsupported' | 'insecure' | 'denied' | 'unasked' | 'off' | 'on'} */
  get status() {
    if (!isSecureContext) return 'insecure';
    if (this.#isUnsupported) return 'unsupported';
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
  }

  /** @param {State} state */
  render(state) {
    this.#tracker.update(state);
  }

  /**
   * @param {() => string | undefined} key
   * @param {Buffer} buffer
   * @param {Shown} item
   * @returns {NotificationHandle | null}
   */
  #show(key, buffer, item) {
    let current = this.#create(key, buffer, item);
    if (!current) return null;
    return {
      update: (corrected) => {
        if (current && !this.#closed.has(current)) current = this.#create(key, buffer, corrected) ?? current;
      },
      close: () => current?.close(),
    };
  }

  /**
   * @param {() => string | undefined} key
   * @param {Buffer} buffer
   * @param {Shown} item
   */
  #create(key, { kind, name }, { from = '', text = '', msgid, versions, time, kind: itemKind }) {
    if (this.status !== 'on') return null;
    const body = singleLinePreview(itemKind === 'action' ? `${from} ${text}` : text, from);
    // A notification silently replaces one with the same tag: that of another tab, or of an earlier version.
    const tag = versions?.[0] || msgid || `${from} ${time}`;
    const title = kind === 'channel' ? `${from} in ${name}` : from;
    try {
      const notification = new Notification(title, { body, tag, icon: 'icon.svg' });
      notification.addEventListener('close', () => this.#closed.add(notification));
      notification.addEventListener('click', () => {
        window.focus();
        this.#open(key() ?? '', msgid);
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
