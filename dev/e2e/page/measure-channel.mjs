// Measures how quickly Chromium opens a channel of a running room, as a guest with an empty cache:
//
//     node dev/e2e/page/measure-channel.mjs http://127.0.0.1:8080/ '#town' [NICK_PREFIX]
//
// The channel must have other members. The script sends no message. It searches the members for NICK_PREFIX, which
// defaults to the last nick in the user list. All times are taken in the page, and end after the next frame.

import { Browser, findChromium } from './browser.mjs';
import { Person } from './person.mjs';

const [address, channel, nickPrefix] = process.argv.slice(2);
if (!channel) {
  console.error('Usage: node dev/e2e/page/measure-channel.mjs URL CHANNEL [NICK_PREFIX]');
  process.exit(2);
}

/** Runs in the page before its own scripts, and records the measurements in `window.measured`. */
function instrument(channelName) {
  const measured = { longestTaskMs: 0 };
  window.measured = measured;
  new PerformanceObserver((list) => {
    measured.longestTaskMs = Math.max(measured.longestTaskMs, ...list.getEntries().map(({ duration }) => duration));
  }).observe({ type: 'longtask', buffered: true });

  const find = (selector) => document.querySelector(selector);
  const recordWhen = (name, isReached) => {
    const check = () => {
      if (isReached()) setTimeout(() => (measured[name] = performance.now()));
      else requestAnimationFrame(check);
    };
    requestAnimationFrame(check);
  };
  const isOpen = () => find('#talk-name').textContent.toLowerCase() === channelName.toLowerCase();
  recordWhen('formShownAt', () => find('#door')?.hidden === false);
  document.addEventListener('submit', () => {
    measured.submittedAt = performance.now();
    recordWhen('canSendAt', () => isOpen() && find('#status[data-phase="online"]') && find('.tab.current:not(.outside)'));
    recordWhen('countShownAt', () => isOpen() && !['', '1'].includes(find('#people-count').textContent));
  });
  document.addEventListener('input', ({ target }) => {
    if (target.id !== 'people-query') return;
    measured.typedAt = performance.now();
    recordWhen('foundAt', () => find('#people-list[aria-busy="false"]'));
  });
}

function report(label, value) {
  console.log(`${label.padEnd(44)}${value}`);
}

function formatMs(milliseconds) {
  return `${Math.round(milliseconds)} ms`;
}

async function measureSearch(page) {
  await page.until('the first page of members is shown', () => document.querySelector('#people-list[aria-busy="false"]'));
  const lastNick = () => [...document.querySelectorAll('.person')].at(-1).dataset.nick;
  const prefix = nickPrefix ?? (await page.ask(lastNick));
  await page.write('#people-query', prefix);
  const { typedAt, foundAt } = await page.until('the search ends', () => window.measured.foundAt && window.measured);
  const matches = await page.ask(() => document.querySelectorAll('.person').length);
  report('member search, including the debounce', `${formatMs(foundAt - typedAt)} (“${prefix}”, matches: ${matches})`);
}

const browser = await Browser.launch(findChromium());
try {
  const page = await browser.open();
  await page.runOnLoad(instrument, channel);
  const person = new Person(page, `measure${process.pid}`);
  await person.visit(address);
  await person.fillDoor(channel);
  const { formShownAt, submittedAt, canSendAt, countShownAt } = await page.until(
    `${channel} is joined and shows its number of members`,
    () => window.measured.canSendAt && window.measured.countShownAt && window.measured,
  );
  report('members', await page.ask(() => document.getElementById('people-count').textContent));
  report('navigation to login form', formatMs(formShownAt));
  report('Join to “a message can be sent”', formatMs(canSendAt - submittedAt));
  report('Join to member count', formatMs(countShownAt - submittedAt));
  const usableMs = formShownAt + Math.max(canSendAt, countShownAt) - submittedAt;
  report('usable after, without filling in the form', formatMs(usableMs));
  if (await page.ask(() => document.getElementById('people-search')?.hidden === false)) await measureSearch(page);
  else report('member search', 'none: the channel is not on demand');

  // Leaving ends the session, which would otherwise stay in the channel for the resume window.
  await page.click('#leave');
  await person.isAtDoor();
  // The Long Tasks API reports only tasks of at least 50 ms.
  const longestTaskMs = await page.ask(() => window.measured.longestTaskMs);
  report('longest task', longestTaskMs > 0 ? formatMs(longestTaskMs) : 'below 50 ms');
  for (const complaint of page.complaints) console.error(`the page logged: ${complaint}`);
  process.exitCode = page.complaints.length === 0 ? 0 : 1;
} finally {
  await browser.close();
}
