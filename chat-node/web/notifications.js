// Shows browser notifications and manages the permission for them.

import { NotificationTracker } from './notification-tracker.js';
import { singleLinePreview } from './message-parts.js';

/** @import { Buffer, Shown, State } from './types.js' */

/** Storage key for the opt-out from notifications. The setting applies to every user of this browser. */
const DISABLED_STORAGE_KEY = 'chatroom.notifications-off';

export class Notifications {
  #storage;
  #open;
  #tracker = new NotificationTracker((key, buffer, item) => this.#show(key, buffer, item));
  #isTurnedOff = false;
  /**
   * Whether notifications cannot be created. Android exposes the API, but only service workers may use it.
   */
  #isUnsupported = /Android/.test(navigator.userAgent);

  /**
   * @param {Storage | null} device
   * @param {(key: string) => void} open Opens a conversation.
   */
  constructor(device, open) {
    this.#storage = device;
    this.#open = open;
  }

  /** @returns {'unsupported' | 'insecure' | 'denied' | 'unasked' | 'off' | 'on'} */
  get status() {
    if (!isSecureContext) return 'insecure';
    if (!('Notification' in window) || this.#isUnsupported) return 'unsupported';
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
   */
  #show(key, { kind, name }, { from = '', text = '', msgid, time, kind: what }) {
    if (this.status !== 'on') return () => {};
    const body = singleLinePreview(what === 'action' ? `${from} ${text}` : text);
    try {
      // The tag deduplicates the notification across tabs of the same account.
      const options = { body, tag: msgid || `${from} ${time}`, icon: 'icon.svg' };
      const notification = new Notification(kind === 'channel' ? `${from} in ${name}` : from, options);
      notification.addEventListener('click', () => {
        window.focus();
        this.#open(key() ?? '');
        notification.close();
      });
      return () => notification.close();
    } catch {
      this.#isUnsupported = true;
      return () => {};
    }
  }
}
