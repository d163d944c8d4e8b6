// Tests how typed names become accounts: in invitations, mentions, commands, searches and the switcher.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';

import { matchesName } from '../accounts/display-names.js';
import { haveProfilesChanged } from '../accounts/profiles.js';
import { mentionCandidates, mentionOptions } from '../composer/mention-candidates.js';
import { NameCheck } from '../composer/name-check.js';
import { formatLine, parseLine } from '../irc.js';
import { defaultOption } from '../people/matching.js';
import { switcherChoices } from '../people/switcher-choices.js';
import { authorReferences, splitNames } from '../people/typed-names.js';
import { FakeChannel } from './fake-channel.js';

const ACCOUNTS = { anna: 'Anna Berg', aschmidt: 'Anna Schmidt', bob: '', wang: '王伟', zm: 'Zoë Müller', ip: 'Иван Петров', kim: '김민수' };

/** A page in `#c`, with the members anna, bob and eve, whose server has `ACCOUNTS` and `moreAccounts`. */
class Office extends FakeChannel {
  /** The names of the candidates of each question. */
  questions = [];
  /** @type {Record<string, string>} The accounts of users who are online under another nick, with `*` for a guest. */
  nicks = {};
  isLookupFailing = false;
  field = { value: '' };
  #names = new NameCheck(this.chat, this.field, (text) => (this.field.value = text));

  constructor(moreAccounts = {}) {
    super();
    this.accounts = Object.entries({ ...moreAccounts, ...ACCOUNTS });
    this.deliver(String.raw`@account=anna;chatroom.dev/display-name=Anna\sBerg :anna!u@h JOIN #c anna :Anna Berg`);
  }

  /** Enters a text in the message field. */
  enter(text) {
    this.field.value = text;
    this.#names.resolve(() => this.chat.submit(this.field.value) && (this.field.value = ''));
    return this;
  }

  /** Answers the page's lookups, and its questions with `picks`. Returns the commands that affect other users. */
  async serve(...picks) {
    this.pickPerson = ({ candidates }) => {
      this.questions.push(candidates.map(({ name }) => name));
      const pick = picks.shift() ?? 'cancel';
      return candidates.find(({ name }) => name === pick) ?? pick;
    };
    const sent = [];
    for (let round = 0; round < 8; round += 1) {
      this.server.advance(300);
      for (const { tags, command, params } of this.server.socket.takeWritten().map(parseLine)) {
        if (['INVITE', 'PRIVMSG', 'KICK', 'SILENCE'].includes(command)) sent.push(formatLine({ command, params }));
        this.deliver(...this.#respond(command, params).map((line) => `@label=${tags.label} :s ${line}`));
      }
      await setImmediate();
    }
    return sent;
  }

  #respond(command, params) {
    const matches = this.accounts.filter(([account, name]) => matchesName(params.at(-1) ?? '', account, name));
    if (command === 'MEMBERS') {
      const members = params[0] === '#all' ? matches : [];
      const lines = members.flatMap(([account, name]) => [`PROFILE ${account} * :${name}`, `MEMBER #all ${account} * ${account} offline`]);
      return [...lines, `MEMBERCOUNT ${params[0]} 3 live`];
    }
    if (command !== 'PEOPLE') return [];
    if (this.isLookupFailing) return ['FAIL PEOPLE TRY_AGAIN :Try again'];
    const exact = params[0] in this.nicks ? [`PERSON ${params[0]} ${this.nicks[params[0]]} :`] : [];
    const signsInTo = params[0].toLowerCase().replace(/[. ]/g, '-');
    const derived = this.accounts.filter((entry) => entry[0] === signsInTo && !matches.includes(entry));
    return [...exact, ...[...derived, ...matches].map(([account, name]) => `PERSON ${account} ${account} :${name}`), 'PEOPLEEND complete'];
  }
}

test('a list is split at commas of any script, and at spaces only between at signs', () => {
  const names = splitNames(' Anna  Schmidt,, “Berg, Anna”、王伟，＠ｂｅｎ @cy; @Ann Lee، أحمد').map(({ name }) => name);
  assert.deepEqual(names, ['Anna Schmidt', 'Berg, Anna', '王伟', 'ben', 'cy', 'Ann Lee', 'أحمد']);
});

test('a display name in any spelling needs a choice, even if it has one candidate', async () => {
  const cases = { 'anna schmidt': 'aschmidt', 'ZOE MULLER': 'zm', 'Zoe\u0308': 'zm', 王伟: 'wang', 'иван петров': 'ip', ['김민수'.normalize('NFD')]: 'kim' };
  for (const [typed, account] of Object.entries(cases)) {
    const page = new Office();
    assert.deepEqual(await page.enter(`/invite ${typed}`).serve(account), [`INVITE ${account} #c`]);
    assert.deepEqual(await page.enter(`hi @${typed}!`).serve(account), [`PRIVMSG #c :hi @${account}!`]);
    assert.deepEqual(page.questions, [[account], typed === 'anna schmidt' ? ['anna', account] : [account]]);
  }
});

test('every name that signs in to an account reaches it without a choice', async () => {
  for (const typed of ['maria.lang', 'Maria Lang']) {
    const page = new Office({ 'maria-lang': '' });
    assert.deepEqual(await page.enter(`/invite ${typed}`).serve(), ['INVITE maria-lang #c']);
    assert.deepEqual(await page.enter(`hi @${typed}!`).serve(), ['PRIVMSG #c :hi @maria-lang!']);
    assert.deepEqual(await page.enter(`/kick ${typed}`).serve(), ['KICK #c maria-lang']);
    assert.deepEqual(await page.enter(`/msg ${typed} hello`).serve(), ['PRIVMSG maria-lang hello']);
  }
});

test('nobody is invited until every name is resolved', async () => {
  const page = new Office();
  assert.deepEqual(await page.enter('/invite zm, Anna Schmitt').serve(), []);
  assert.match(page.errors.at(-1), /Nobody was invited.*“Anna Schmitt”/);
  assert.deepEqual(await page.enter('/invite zm, 王伟, Anna Schmidt').serve('wang', 'cancel'), []);
  assert.deepEqual(await page.enter('/invite zm, 王伟, @wang #d').serve('wang'), ['INVITE zm #d', 'INVITE wang #d']);
});

test('an imitation of an account, a name or a list does not win', async () => {
  const page = new Office({ a1: 'aschmidt', a2: 'Anna Schmidt', a3: 'zm, wang', a4: 'bob thanks' });
  assert.deepEqual(await page.enter('/invite aschmidt, zm, wang').serve(), ['INVITE aschmidt #c', 'INVITE zm #c', 'INVITE wang #c']);
  for (const text of ['/invite Anna Schmidt', '/invite Anna', '/msg bob thanks']) assert.deepEqual(await page.enter(text).serve(), []);
  assert.deepEqual(page.questions, [['a2', 'aschmidt'], ['anna', 'a2', 'aschmidt'], ['bob', 'a4']]);
});

test('a nick that is not an account is invited without a choice only if it is a guest’s and matches nobody else', async () => {
  const page = new Office({ cl: 'Christopher Lang' });
  page.nicks = { chris: '*', visitor: '*', b_miller: 'eve' };
  assert.deepEqual(await page.enter('/invite visitor').serve(), ['INVITE visitor #c']);
  for (const nick of ['chris', 'b_miller']) assert.deepEqual(await page.enter(`/invite ${nick}`).serve(), [], nick);
  assert.deepEqual(page.questions, [['chris', 'cl'], ['b_miller']]);
});

test('the comma in a picked name does not invite a second person', async () => {
  const page = new Office({ al: 'Lang, Anna' });
  assert.deepEqual(await page.enter('/invite lang, anna, zm').serve('al'), ['INVITE al #c', 'INVITE zm #c']);
});

test('the order of words, a middle name and spaces do not matter in an invitation', async () => {
  const page = new Office({ al: 'Lang, Anna M.', yt: '山田 太郎' });
  assert.deepEqual(await page.enter('/invite Anna Lang, 山田太郎').serve('al', 'yt'), ['INVITE al #c', 'INVITE yt #c']);
  assert.deepEqual(page.questions, [['al'], ['yt']]);
});

test('if PEOPLE fails, members of other channels are found, and an account is invited as typed', async () => {
  const page = new Office();
  page.isLookupFailing = true;
  page.deliver(':ann!u@h JOIN #all');
  assert.deepEqual(await page.enter('/invite Anna Schmidt, newbie').serve('aschmidt'), ['INVITE aschmidt #c', 'INVITE newbie #c']);
  assert.deepEqual(page.errors, []);
});

test('a full name in a mention or a command does not reach the owner of its first word', async () => {
  for (const [text, picks, expected] of [
    ['@Anna Schmidt’s plan, cc @Zoë', ['aschmidt', 'zm'], 'PRIVMSG #c :@aschmidt’s plan, cc @zm'],
    ['请问＠王伟OK吗', ['wang'], 'PRIVMSG #c :请问＠wang OK吗'],
    ['@김민수님 hi', ['kim'], 'PRIVMSG #c :@kim님 hi'],
    ['@Anna Schmidt hi', ['keep'], 'PRIVMSG #c :@Anna Schmidt hi'],
    ['/msg anna schmidt :) a secret', ['aschmidt'], 'PRIVMSG aschmidt ::) a secret'],
    ['/msg @anna a secret', [], 'PRIVMSG anna :a secret'],
    ['/kick #c Anna Schmidt bye', ['aschmidt'], 'KICK #c aschmidt bye'],
    ['/ignore Müll', ['zm'], 'SILENCE +zm'],
  ]) {
    assert.deepEqual(await new Office().enter(text).serve(...picks), [expected]);
  }
});

test('a full name that the server does not list, such as that of a locked account, needs a choice too', async () => {
  for (const text of ['/msg Bob Miller a secret', '@Anna Lang hi']) assert.deepEqual(await new Office().enter(text).serve(), [], text);
});

test('a full name needs a choice if the server cannot be asked', async () => {
  const page = new Office();
  page.server.socket.drop();
  const asked = [];
  page.pickPerson = ({ typed }) => asked.push(typed) && 'cancel';
  page.enter('/msg Kim Miller a secret');
  await setImmediate();
  assert.deepEqual([asked, page.field.value], [['Kim Miller'], '/msg Kim Miller a secret']);
});

test('a full name needs a choice after many other mentions', async () => {
  const others = '@bob, '.repeat(12);
  assert.deepEqual(await new Office().enter(`${others}@Anna Schmidt`).serve(), []);
});

test('a large channel suggests an offline account once if it has written under another nick', () => {
  const page = new Office();
  page.deliver('@account=zed;msgid=1.0-9 :zed_!u@h PRIVMSG #c :hello');
  const { state } = page.chat;
  const buffer = state.buffers.get('#c');
  const buffers = new Map(state.buffers).set('#c', { ...buffer, onDemand: true, absent: buffer.absent.with('zed', 'zed') });
  const notes = mentionCandidates({ ...state, buffers }).filter(({ name }) => name === 'zed').map(({ note }) => note);
  assert.deepEqual(notes, ['online as zed_']);
});

test('the suggestions for a mention list a display name once, with the account instead of a nick', () => {
  const page = new Office();
  for (const [nick, account] of [['as_laptop', 'aschmidt'], ['as_phone', 'aschmidt'], ['a_schmidt', 'mallory']]) {
    page.deliver(String.raw`@account=${account};chatroom.dev/display-name=Anna\sSchmidt :${nick}!u@h JOIN #c ${account} :Anna Schmidt`);
  }
  const options = (typed) => mentionOptions(mentionCandidates(page.chat.state), typed).map(({ name, note }) => `${name}: ${note}`);
  assert.deepEqual(options('Anna Sch').sort(), ['aschmidt: online as as_laptop', 'mallory: online as a_schmidt']);
  assert.deepEqual(options('a_s'), ['a_schmidt: account mallory']);
});

test('a display name that could be an account is not the default, even as the only option', () => {
  assert.equal(defaultOption([{ name: 'eve', displayName: 'aschmidt' }], 'aschmidt'), -1);
  assert.equal(defaultOption([{ name: 'wang', displayName: '王伟' }], '王伟'), 0);
});

test('ordinary messages and passwords are sent at once, without a lookup', () => {
  for (const text of ['thanks @anna', '@here Anna', '`@Anna Berg` a@Anna.org https://x.org/@Berg', '/msg NickServ secret']) {
    const page = new Office();
    page.written();
    assert.deepEqual(page.enter(text).server.socket.takeCommands().filter((command) => /PEOPLE|PRIVMSG/.test(command)), ['PRIVMSG'], text);
  }
});

test('a message that waits for a lookup is sent once, also without a response, and never to another conversation', async () => {
  const page = new Office().enter('@zm hi').enter('@zm hi');
  page.written();
  page.field.value += 'next';
  assert.deepEqual([await page.serve(), page.field.value], [['PRIVMSG #c :@zm hi'], 'next']);
  const moved = new Office().enter('@wang hi');
  moved.chat.openDirect('eve');
  assert.deepEqual(await moved.serve(), []);
});

test('mentioning a non-member adds a hint', async () => {
  const page = new Office();
  await page.enter('@anna @zm @Override').serve();
  const hints = page.texts('#c').filter((text) => text.includes('/invite'));
  assert.deepEqual(hints, ['Zoë Müller (zm) does not seem to be in #c. Only members are notified. To invite them, type /invite @zm']);
});

test('the author of a search can be a display name', async () => {
  for (const [query, pick, expected] of [
    ['from:王伟', 'wang', 'from:wang'],
    ['a from:Anna Schmidt deploy', 'aschmidt', 'a from:aschmidt deploy'],
    ['from:“anna schmidt” "b"', 'aschmidt', 'from:aschmidt "b"'],
    ['from:departed "x from:Berg"', 'cancel', 'from:departed "x from:Berg"'],
  ]) {
    const page = new Office();
    const [resolved] = await Promise.all([page.chat.people.resolveText(query, authorReferences(query)), page.serve(pick)]);
    assert.equal(resolved, expected);
  }
});

test('the switcher puts an account before an open conversation that imitates it, and has no default among namesakes', async () => {
  const page = new Office({ eve: 'aschmidt', a2: 'Anna Schmidt' });
  page.chat.openDirect('eve');
  const offered = async (query) => {
    await Promise.all([page.chat.people.lookUp(query), page.serve()]);
    const choices = switcherChoices(page.chat.state, query, page.chat.people.candidates(query));
    return [...choices.map(({ name }) => name), defaultOption(choices, query)];
  };
  assert.deepEqual(await offered('aschm'), ['aschmidt', 'eve', 0]);
  assert.deepEqual(await offered('Anna Schmidt'), ['a2', 'aschmidt', -1]);
});

test('the switcher shows the account behind a nick', () => {
  const people = [{ name: 'Anna_Schmidt', account: 'mallory', displayName: 'Anna Schmidt' }];
  assert.equal(switcherChoices(new Office().chat.state, 'anna', people)[0].note, 'account mallory');
});

test('only the profile of a shown account redraws a list', () => {
  const page = new Office();
  const before = page.chat.state;
  page.deliver(':s PROFILE bob * :', ':s PROFILE zm * :Zoë', ':s PROFILE eve locked :');
  assert.deepEqual(['anna', 'bob', 'zm', 'eve'].filter((name) => haveProfilesChanged(before, page.chat.state, () => [name])), ['zm', 'eve']);
});
