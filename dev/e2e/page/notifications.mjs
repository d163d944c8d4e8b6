// Scenario helpers that observe a page's notifications and change its focus.

import { becomes } from './messages.mjs';

/** Grants the permission for notifications, and records those that the page creates after its next load. */
export async function recordNotifications(world, { page }) {
  await page.allowNotifications(new URL(world.node.address).origin);
  await page.runOnLoad(() => {
    window.Notification = class extends Notification {
      static all = [];
      isOpen = true;
      constructor(...args) {
        super(...args);
        for (const replaced of Notification.all.filter(({ tag }) => tag === this.tag)) replaced.isOpen = false;
        Notification.all.push(this);
      }
      close() {
        this.isOpen = false;
        super.close();
      }
    };
  });
}

/** Waits until exactly these notifications are open. Each is given as `title: body`. */
export function hasNotifications(person, ...texts) {
  return becomes(person, 'the notifications', texts, () =>
    Notification.all.filter(({ isOpen }) => isOpen).map(({ title, body }) => `${title}: ${body}`),
  );
}

export function clickNotification({ page }) {
  return page.ask(() => Notification.all.find(({ isOpen }) => isOpen).dispatchEvent(new Event('click')));
}

/** Simulates that the window loses or regains the focus. In headless Chromium, every page has the focus. */
export function setFocused({ page }, isFocused) {
  return page.ask((value) => {
    document.hasFocus = () => value;
    window.dispatchEvent(new Event(value ? 'focus' : 'blur'));
  }, isFocused);
}
