// How notifications differ in WebKit, the engine of Safari and of the web apps on an iPhone's Home Screen:
//
// - Every push must show a notification. WebKit revokes the subscription after three pushes that do not.
// - A notification does not replace one with the same tag (https://bugs.webkit.org/show_bug.cgi?id=258922).
// - `close` has no effect on a service worker's notification during its first 30 seconds
//   (https://bugs.webkit.org/show_bug.cgi?id=309940).

/** Age from which WebKit lets a notification be closed, with a margin of one second. */
const MIN_LIFETIME_MS = 31_000;

export function isWebKit() {
  const userAgent = globalThis.navigator?.userAgent ?? '';
  return userAgent.includes('AppleWebKit') && !userAgent.includes('Chrome/');
}

/**
 * Closes a service worker's notification as soon as the browser allows it.
 * @param {Notification} notification
 */
export function closeNotification(notification) {
  notification.close();
  // A push event must not wait for this timer, so the timer is lost if the browser stops the service worker first.
  if (isWebKit()) setTimeout(() => notification.close(), MIN_LIFETIME_MS);
}
