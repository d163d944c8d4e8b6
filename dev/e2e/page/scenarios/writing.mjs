// Tests composing messages with an input method (IME), in right-to-left text, across a reload, and past
// midnight.

import assert from 'node:assert/strict';

import { becomes, hasDraft, hasMessages, hasNoTrace, reads, useTool } from '../messages.mjs';

export const name = 'writing';
export const title = 'input methods, right-to-left text, drafts after a reload, and midnight';

const CHANNEL = '#writing';

export async function play(world) {
  const anna = await world.joined('anna', CHANNEL);
  const { page } = anna;
  // Use a time zone without daylight saving in which it is about noon, so that a real midnight cannot add a
  // day to the simulated date.
  const hoursWest = new Date().getUTCHours() - 12;
  await page.call('Emulation.setTimezoneOverride', { timezoneId: `Etc/GMT${hoursWest < 0 ? '' : '+'}${hoursWest}` });
  await page.write('#say', '日本');
  // Simulate how Safari reports the Enter that confirms an IME composition.
  await page.call('Input.dispatchKeyEvent', { type: 'rawKeyDown', key: 'Enter', windowsVirtualKeyCode: 229 });
  await hasDraft(anna, '日本');

  await page.write('#say', 'שלום!');
  assert.equal(await page.ask(() => getComputedStyle(document.getElementById('say')).direction), 'rtl');
  await page.press('Enter');
  await anna.say('/me שלום!');
  await hasMessages(anna, 'שלום!', 'anna שלום!');
  await becomes(anna, 'the side of the punctuation', ['left', 'left'], () =>
    [...document.querySelectorAll('.text .body')].map(({ firstChild: text }) => {
      const leftOf = (at) => {
        const range = document.createRange();
        range.setStart(text, at);
        range.setEnd(text, at + 1);
        return range.getBoundingClientRect().left;
      };
      return leftOf(text.length - 1) < leftOf(0) ? 'left' : 'right';
    }),
  );
  await world.picture(anna, 'hebrew');

  await useTool(anna, 'שלום', 'reply');
  await page.write('#say', 'half\n  a thought');
  await anna.openConversation('*');
  await page.write('#say', '/msg NickServ IDENTIFY my-secret');
  await anna.openConversation(CHANNEL);
  await page.reload();
  await hasDraft(anna, 'half\n  a thought');
  await reads(anna, '#subject-title', 'Replying to anna');
  await hasNoTrace(anna, /my-secret/);

  await page.ask(() => {
    const Real = Date;
    window.Date = class extends Real {
      static now = () => Real.now() + 86_400_000;
      constructor(...given) {
        super(...(given.length > 0 ? given : [Date.now()]));
      }
    };
  });
  await anna.say('/help me');
  await becomes(anna, 'the last days', ['Yesterday', 'Today'], () =>
    [...document.querySelectorAll('[data-kind=day]')].map((day) => day.textContent).slice(-2),
  );
}
