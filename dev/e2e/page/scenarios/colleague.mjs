// Follows a colleague's access from her invitation to her suspension. She uses the page on a phone and irssi under
// another nick, and her administrator and her two devices are each on a different node.

import assert from 'node:assert/strict';

import { PASSWORD, signIn, waitForManagedAccount, writeManagedAccounts } from '../account.mjs';
import { describePrivateChannel, moderate } from '../channels.mjs';
import { IrcClient } from '../irc-client.mjs';
import { hasNoTrace, isInView, reads } from '../messages.mjs';
import { pickPerson } from '../people.mjs';
import { startRaftRoom } from '../raft-room.mjs';
import { review } from '../review.mjs';
import { fallAsleep } from '../sleep.mjs';
import { until } from '../wait.mjs';

export const name = 'colleague';
export const title = 'an invitation, a rank and a suspension reach both devices of a colleague, and the audit log';

const ACCOUNTS = ['maria', 'anna', 'aschmidt'];
const CHANNEL = '#Team-planning';
const IRSSI_NICK = 'as_laptop';
const SUSPENDED = 'Your account is suspended';

export async function play(world) {
  const directory = writeManagedAccounts(world, ACCOUNTS);
  const accounts = { required: true, registration: false, directory, operators: ['maria'] };
  const nodes = await startRaftRoom(world, { resumeWindow: '5s', accounts, chat: { channels: [{ name: '#lobby' }] } });
  const cast = await connect(world, nodes);
  for (const step of [invite, appoint, sleep, suspend]) await step(world, cast);
  world.saveLines('irssi', cast.irssi.lines);
  await checkAuditLog(world, nodes);
}

async function connect(world, nodes) {
  for (const account of ACCOUNTS) await waitForEvent(nodes, `action=account.manage target=${account}`);
  await waitForManagedAccount(world, 'anna');
  const berg = new IrcClient(nodes[0].irc, 'anna', PASSWORD);
  await berg.hears(/ 001 /);
  berg.send('SETNAME :Anna Berg');
  const maria = await signIn(world, 'maria');
  const phoneRelay = await world.relay(nodes[1].web);
  const phone = await signIn(world, 'aschmidt', { address: phoneRelay.address, display: { width: 360, height: 700, phone: true } });
  await phone.say('/quote SETNAME :Anna Schmidt');
  await reads(maria, '.person[data-nick="aschmidt"] .person-nick', 'Anna Schmidt aschmidt');
  const irssiRelay = await world.relay(nodes[2].irc);
  const irssi = world.irssi(irssiRelay.address, { nick: IRSSI_NICK, account: 'aschmidt', password: PASSWORD });
  await irssi.shows(/Welcome to the .*as_laptop/);
  return { nodes, maria, berg, phone, phoneRelay, irssi, irssiRelay };
}

async function invite(world, { maria, berg, phone, irssi }) {
  await describePrivateChannel(maria, 'Team planning');
  await maria.page.click('#browse-submit');
  await maria.isIn(CHANNEL);
  await maria.say('confidential: the budget');
  irssi.type(`/join ${CHANNEL}`);
  await irssi.shows(/Cannot join .*must be invited/);

  await maria.page.click('#open-invite');
  await maria.page.write('#invite-nick', 'Anna Schmidt');
  await maria.page.press('Enter');
  await isInView(maria, '#pick-list [data-name="aschmidt"]');
  await review(world, maria, '1-invite');
  await pickPerson(maria, 'aschmidt');
  await irssi.shows(/maria invites you to #Team-planning/);
  await maria.page.click('#invite-dialog [data-close]');
  await phone.page.tap('#open-sidebar');
  await phone.openConversation('maria');
  await review(world, phone, '1-invited-phone');
  await phone.page.tap('.invite button');
  await phone.sees('confidential: the budget');
  irssi.type(`/join ${CHANNEL}`);
  await maria.hasPeople(3);
  await maria.say('confidential: welcome');
  await phone.sees('confidential: welcome');
  await irssi.shows(/confidential: welcome/);

  berg.send(`JOIN ${CHANNEL}`);
  await berg.hears(/ 473 /);
  assert.equal(berg.count(/ INVITE |confidential/), 0, 'the other Anna gets nothing');
  berg.close();
}

async function appoint(world, { maria, phone, irssi }) {
  await moderate(maria, 'aschmidt', 'Make operator');
  await irssi.shows(/\+o as_laptop/);
  for (const person of [maria, phone]) await seesBothAsOperators(person);
  await review(world, maria, '2-operator');
}

async function sleep(world, { nodes, maria, phone, phoneRelay, irssi, irssiRelay }) {
  const wakePhone = await fallAsleep(phone, phoneRelay);
  irssiRelay.block();
  await irssi.shows(/Connection lost/);
  await waitForEvent(nodes, 'action=session.expire target=aschmidt');
  await reads(maria, '.person.offline .person-nick', 'Anna Schmidt aschmidt');
  await maria.say('confidential: overnight');
  await review(world, maria, '3-asleep');

  await wakePhone();
  await phone.isTold('Your previous session has ended');
  await phone.sees('confidential: overnight');
  irssiRelay.unblock();
  irssi.type('/reconnect all');
  await irssi.shows(/as_laptop .*has joined #Team-planning/);
  for (const person of [maria, phone]) await seesBothAsOperators(person);
  // Each device uses the rank, and the other one sees the effect.
  irssi.type(`/mode ${CHANNEL} +t`);
  await phone.isTold('as_laptop set +t');
  await phone.say('/topic confidential: next year');
  await irssi.shows(/aschmidt changed the topic .*next year/);
  await review(world, phone, '3-awake-phone');
}

async function suspend(world, { maria, phone, irssi }) {
  await phone.say('confidential: my handover');
  await maria.sees('confidential: my handover');
  await maria.say('/oper');
  await maria.isTold('You are now');
  await maria.say('/msg NickServ SUSPEND aschmidt');
  await maria.isTold('The account aschmidt is suspended.');
  await phone.isAtDoor(SUSPENDED);
  await irssi.shows(new RegExp(SUSPENDED));
  await review(world, phone, '4-suspended-phone');
  await maria.openConversation(CHANNEL.toLowerCase());
  await maria.hasPeople(1);
  await maria.say('confidential: afterwards');
  await maria.allAcknowledged();
  await maria.page.reload();
  await maria.sees('confidential: my handover');
  await isInView(maria, '#private-mark');
  await review(world, maria, '4-suspended');

  await phone.page.write('#password', PASSWORD);
  await phone.page.click('#enter-button');
  await isInView(phone, '#door-error');
  await phone.isAtDoor(SUSPENDED);
  await hasNoTrace(phone, /confidential/);
  irssi.type('/connect chat');
  await irssi.shows(new RegExp(`SASL.*${SUSPENDED}`));
  assert.doesNotMatch(irssi.lines.join('\n'), /afterwards/);
}

function seesBothAsOperators(person) {
  return reads(person, `.person:is([data-nick="aschmidt"], [data-nick="${IRSSI_NICK}"]) .person-sign`, '@', '@');
}

/** The expected events in order, each with the index of the node that logs it. The leader logs those without an index. */
const STORY = [
  ['action=sign-in outcome=success account=maria', 0],
  ['action=sign-in outcome=success account=aschmidt', 1],
  ['action=sign-in outcome=success account=aschmidt', 2],
  [`action=channel.create outcome=success account=maria channel=${CHANNEL}`, 0],
  [`action=channel.mode outcome=success account=maria channel=${CHANNEL} detail=+i`, 0],
  [`action=channel.mode outcome=success account=maria channel=${CHANNEL} detail=+s`, 0],
  [`action=channel.join outcome=failure account=aschmidt channel=${CHANNEL}`, 2],
  [`action=channel.invite outcome=success account=maria channel=${CHANNEL} target=aschmidt`, 0],
  [`action=channel.join outcome=success account=aschmidt channel=${CHANNEL}`, 1],
  [`action=channel.join outcome=failure account=anna channel=${CHANNEL}`, 0],
  [`action=channel.access outcome=success account=maria channel=${CHANNEL} target=aschmidt detail=operator`, 0],
  ['action=session.expire target=aschmidt'],
  ['action=sign-in outcome=success account=aschmidt detail=device-token', 1],
  ['action=sign-in outcome=success account=aschmidt', 2],
  [`action=channel.rank outcome=success channel=${CHANNEL} target=aschmidt detail=+o`],
  [`action=channel.mode outcome=success account=aschmidt nick=${IRSSI_NICK} detail=+t`, 2],
  ['action=operator.grant outcome=success account=maria', 0],
  ['action=account.suspend outcome=success account=maria operator=maria target=aschmidt', 0],
  ['action=sign-in outcome=failure reason=suspended account=aschmidt', 1],
  ['action=sign-in outcome=failure reason=suspended account=aschmidt', 2],
];

async function checkAuditLog(world, nodes) {
  const timeOf = (line) => Date.parse(line.split(' ')[0]);
  const readLog = () =>
    nodes.flatMap(({ auditLines }, index) => auditLines.map((line) => `${line} node=${index}`)).sort((a, b) => timeOf(a) - timeOf(b));
  const scene = async () => `missing: ${findMissingEvent(readLog())}\n${readLog().join('\n')}`;
  await until('the audit log has all events in order', () => !findMissingEvent(readLog()), { scene });
  const lines = readLog();
  world.saveLines('audit', lines);
  for (const action of ['channel.create', 'channel.invite', 'channel.access', 'account.suspend']) {
    assert.equal(lines.filter((line) => has(line, `action=${action}`)).length, 1, `${action} is logged once`);
  }
  assert.doesNotMatch(lines.join('\n'), new RegExp(`confidential|${PASSWORD}`));
}

/** Returns the first event of the story that does not follow its predecessor in the log. */
function findMissingEvent(lines) {
  const expected = STORY.map(([fields, node]) => (node === undefined ? fields : `${fields} address=127.0.0.1 node=${node}`));
  for (const line of lines) if (expected.length > 0 && has(line, expected[0])) expected.shift();
  return expected[0];
}

function waitForEvent(nodes, fields) {
  return until(`a node logs ${fields}`, () => nodes.some(({ auditLines }) => auditLines.some((line) => has(line, fields))));
}

function has(line, fields) {
  return fields.split(' ').every((field) => line.split(' ').includes(field));
}
