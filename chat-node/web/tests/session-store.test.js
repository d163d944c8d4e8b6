import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SessionStore } from '../session-store.js';

const KEY = 'chatroom.session';
const STAYING = 'chatroom.staying';

function storage() {
  const stored = new Map();
  return {
    getItem: (key) => stored.get(key) ?? null,
    setItem: (key, value) => stored.set(key, value),
    removeItem: (key) => stored.delete(key),
  };
}

/** A tab whose user has logged in with the form, and stays signed in. */
function loggedIn(browser, record, tab = storage()) {
  const store = new SessionStore(tab, browser);
  store.yieldToOtherTab();
  store.clear();
  store.setStaying(true);
  store.update({ token: 'resume', ...record });
  return store;
}

/** Runs `act`, and returns the event that the other tabs get of it. */
function eventOf(browser, act) {
  const oldValue = browser.getItem(STAYING);
  act();
  return { key: STAYING, oldValue, newValue: browser.getItem(STAYING) };
}

/** Like `eventOf`, while another tab saves: its process has not heard of `act` yet, and its write arrives last. */
function eventBeforeLateSave(browser, act) {
  const record = browser.getItem(KEY);
  const event = eventOf(browser, act);
  browser.setItem(KEY, record);
  return event;
}

const ANN = { nick: 'ann', signedIn: true, signInToken: 'ann:1', signedInAt: 1 };

test('a tab that was closed while its user signed out knows nobody when it is restored', () => {
  const [browser, closed] = [storage(), storage()];
  loggedIn(browser, ANN, closed);
  new SessionStore(storage(), browser).clear();
  assert.equal(new SessionStore(closed, browser).knowsUser, false);
});

test('a guest who leaves does so in all tabs, and none writes the record again', () => {
  const browser = storage();
  const first = loggedIn(browser, { nick: 'paula' });
  const second = new SessionStore(storage(), browser);
  const event = eventOf(browser, () => second.clear());
  first.update({ active: '#a' });
  assert.equal(browser.getItem(KEY), null);
  assert.equal(first.noteOtherTab(event), true);
});

test('a tab that saves while its user leaves in another one does not undo that', () => {
  const browser = storage();
  const first = loggedIn(browser, ANN);
  const second = new SessionStore(storage(), browser);
  assert.equal(first.noteOtherTab(eventBeforeLateSave(browser, () => second.clear())), true);
  assert.equal(browser.getItem(KEY), null);
});

test('nor does one that is closed at that moment', () => {
  const browser = storage();
  const first = loggedIn(browser, ANN);
  eventBeforeLateSave(browser, () => first.clear());
  assert.equal(new SessionStore(storage(), browser).knowsUser, false);
  assert.equal(browser.getItem(KEY), null);
});

test('a tab that saves while somebody else logs in does not take the browser back', () => {
  const browser = storage();
  loggedIn(browser, { nick: 'paula' });
  const bob = new SessionStore(storage(), browser);
  bob.yieldToOtherTab();
  eventBeforeLateSave(browser, () => bob.setStaying(true));
  bob.update({ nick: 'bob' });
  assert.equal(bob.rememberedNick, 'bob');
});

test('one of two people in a browser leaves, and the other stays', () => {
  const browser = storage();
  const paula = loggedIn(browser, { nick: 'paula' });
  let bob;
  const replaced = eventOf(browser, () => (bob = loggedIn(browser, { nick: 'bob' })));
  assert.equal(paula.noteOtherTab(replaced), false);
  paula.update({ active: '#a' });
  assert.equal(bob.noteOtherTab(eventOf(browser, () => paula.clear())), false);
  assert.equal(bob.rememberedNick, 'bob');
});

test('without a token, the next tab does not get the session of an account', () => {
  const browser = storage();
  loggedIn(browser, { ...ANN, signInToken: '', channels: ['#a'] });
  const next = new SessionStore(storage(), browser);
  assert.deepEqual([next.resumable, next.record.channels], [false, ['#a']]);
});

test('a tab with an old token does not replace the new one', () => {
  const browser = storage();
  const stale = loggedIn(browser, { ...ANN, signInToken: '' });
  new SessionStore(storage(), browser).update({ signInToken: 'ann:2', signedInAt: 2 });
  stale.update({ active: '#a' });
  assert.equal(new SessionStore(storage(), browser).signInToken, 'ann:2');
});

test('a record that the browser did not store is reported', () => {
  const tab = storage();
  const store = new SessionStore(tab);
  store.updateSoon({ drafts: { texts: [['#a', 'first']] } });
  assert.equal(store.saveAndVerify(), true);
  tab.setItem = () => assert.fail('the storage is full');
  store.updateSoon({ drafts: { texts: [['#a', 'second']] } });
  assert.equal(store.saveAndVerify(), false);
  assert.equal(new SessionStore(null).saveAndVerify(), false);
});
