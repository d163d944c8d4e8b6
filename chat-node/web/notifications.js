// Shows calls as notifications of the browser, and knows whether it may.

import { Calls } from './calls.js';
import { oneLine } from './message-parts.js';

/** @import { Buffer, Shown, State } from './types.js' */

/** A choice for this browser, whoever uses it. */
const TURNED_OFF = 'chatroom.notifications-off';

export class Notifications {
  #device;
  #open;
  #calls = new Calls((key, buffer, item) => this.#show(key, buffer, item));
  #isTurnedOff = false;
  /** Phones have the interface, but let only a service worker use it. */
  #isRefused = /Android/.test(navigator.userAgent);

  /**
   * @param {Storage | null} device
   * @param {(key: string) => void} open Opens a conversation.
   */
  constructor(device, open) {
    this.#device = device;
    this.#open = open;
  }

  /** @returns {'unsupported' | 'insecure' | 'denied' | 'unasked' | 'off' | 'on'} */
  get status() {
    if (!isSecureContext) return 'insecure';
    if (!('Notification' in window) || this.#isRefused) return 'unsupported';
    if (Notification.permission === 'denied') return 'denied';
    if (this.#isTurnedOff || this.#device?.getItem(TURNED_OFF)) return 'off';
    return Notification.permission === 'granted' ? 'on' : 'unasked';
  }

  /**
   * Only for a click or a key of the user: it may ask for the permission.
   * @param {boolean} isOn
   */
  async turn(isOn) {
    try {
      if (isOn) this.#device?.removeItem(TURNED_OFF);
      else this.#device?.setItem(TURNED_OFF, 'yes');
      this.#isTurnedOff = !isOn && !this.#device;
    } catch {
      this.#isTurnedOff = !isOn;
    }
    if (this.status === 'unasked') await Notification.requestPermission();
  }

  /** @param {State} state */
  render(state) {
    this.#calls.update(state);
  }

  /**
   * @param {() => string | undefined} key
   * @param {Buffer} buffer
   * @param {Shown} item
   */
  #show(key, { kind, name }, { from = '', text = '', msgid, time, kind: what }) {
    if (this.status !== 'on') return () => {};
    const body = oneLine(what === 'action' ? `${from} ${text}` : text);
    try {
      // With the same tag, two tabs of an account show one notification.
      const options = { body, tag: msgid || `${from} ${time}`, icon: 'icon.svg' };
      const notification = new Notification(kind === 'channel' ? `${from} in ${name}` : from, options);
      notification.addEventListener('click', () => {
        window.focus();
        this.#open(key() ?? '');
        notification.close();
      });
      return () => notification.close();
    } catch {
      this.#isRefused = true;
      return () => {};
    }
  }
}
