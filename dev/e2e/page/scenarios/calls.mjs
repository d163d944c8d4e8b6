// Tests browser notifications. A headless browser does not show them, so a stub records them.

import assert from 'node:assert/strict';

import { PASSWORD, registered, signIn } from '../account.mjs';
import { becomes, hasBadge, reads, useMenu } from '../messages.mjs';
import { clickNotification, hasNotifications } from '../notifications.mjs';

export const name = 'calls';
export const title = 'mentions, direct messages and invitations notify until they are read or deleted';

const CHANNEL = '#calls';
const FIREFOX_FOR_ANDROID = 'Mozilla/5.0 (Android 14; Mobile; rv:140.0) Gecko/140.0 Firefox/140.0';

export async function play(world) {
  const bert = await world.joined('bert', CHANNEL);
  const carl = await world.guest('carl', `${CHANNEL},#noise,#secret`);
  (await registered(world, 'ada', CHANNEL)).send('QUIT');
  await carl.hears(/^:ada!\S+ QUIT/);
  await bert.say('ada: this is history');
  await bert.allAcknowledged();
  const ada = await world.person('ada');
  await ada.page.runOnLoad(stubNotifications);
  await ada.page.call('Emulation.setUserAgentOverride', { userAgent: FIREFOX_FOR_ANDROID });
  await ada.visit(world.node.address);
  await ada.page.write('#password', PASSWORD);
  await ada.fillDoor(`#noise,${CHANNEL}`);
  await ada.isIn('#noise');
  assert.equal(await ada.page.ask(() => Notification.permission), 'default', 'the page does not ask by itself');
  await ada.page.click('#notify-offer-on');
  await ada.say('/mute');
  await ada.isTold('#noise is muted.');
  await ada.openConversation(CHANNEL);
  await bert.say('ada: this is in view');
  await ada.sees('ada: this is in view');

  await setHidden(ada, true);
  carl.send('PRIVMSG #noise :ada: this is muted');
  await hasBadge(ada, '#noise', '1');
  await bert.say('this is for nobody');
  await bert.say('ada: <b>look</b> here');
  await hasNotifications(ada, `bert in ${CHANNEL}: ada: <b>look</b> here`);
  await useMenu(bert, 'ada: <b>', 'delete');
  await bert.page.click('#delete-confirm');
  await hasNotifications(ada);

  carl.send('INVITE ada #secret');
  await hasNotifications(ada, 'carl: carl invites you to #secret.');
  await bert.say('/msg ada lunch?');
  await hasNotifications(ada, 'carl: carl invites you to #secret.', 'bert: lunch?');
  await becomes(ada, 'the title', `(2) ${CHANNEL} – chat`, () => document.title);
  const phone = await signIn(world, 'ada');
  await phone.openConversation('bert');
  await phone.sees('lunch?');
  await hasNotifications(ada, 'carl: carl invites you to #secret.');
  await clickNotification(ada);
  await setHidden(ada, false);
  await ada.isTold('carl invites you to #secret.');
  await hasNotifications(ada);
  assert.equal(await ada.page.ask(() => Notification.all.length), 3, 'nothing else has called');

  await ada.page.ask(() => void (Notification.permission = 'denied'));
  await ada.page.click('#open-settings');
  await reads(
    ada,
    '#notify-hint',
    'Your browser blocks notifications from this page. Allow them in its settings for this site.',
  );

  // Chrome for Android has the API, but reserves it for service workers.
  await bert.page.runOnLoad(() => {
    window.Notification = class {
      static permission = 'default';
      constructor() {
        throw new TypeError('Illegal constructor');
      }
    };
  });
  await bert.page.reload();
  await bert.page.click('#open-settings');
  await reads(
    bert,
    '#notify-hint',
    'This browser cannot show notifications from this page. The title of the tab counts them.',
  );
}

function setHidden({ page }, isHidden) {
  return page.ask((value) => {
    Object.defineProperty(document, 'hidden', { value, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
  }, isHidden);
}

/** Replaces `Notification` with a recording stub. Runs in the page. */
function stubNotifications() {
  window.Notification = class extends EventTarget {
    static permission = 'default';
    static all = [];
    static async requestPermission() {
      this.permission = navigator.userActivation.isActive ? 'granted' : 'denied';
    }
    isOpen = true;
    constructor(title, { body } = {}) {
      super();
      this.title = title;
      this.body = body;
      if (Notification.permission === 'granted') Notification.all.push(this);
    }
    close() {
      this.isOpen = false;
    }
  };
}
