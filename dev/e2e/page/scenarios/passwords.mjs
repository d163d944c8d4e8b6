// A password goes to the server once, and nowhere else.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import path from 'node:path';

import { reserve } from '../loopback.mjs';

const CHANNEL = '#passwords';

export const services = {
  name: 'services',
  title: 'a command to NickServ runs once, and the page keeps no password',
  async play(world) {
    const anna = await world.joined('anna', CHANNEL);
    await anna.say('/names');
    await anna.say(' /register first secret');
    await anna.isTold('Your nick anna is registered');
    await anna.say('/msg NickServ PASSWD second-secret');
    await anna.isTold('Your password is changed.');
    await anna.page.click('#say');
    await anna.page.press('ArrowUp');
    assert.equal(await anna.page.ask(() => document.getElementById('say').value), '/names');
    await anna.say('HELP');
    await anna.isTold('REGISTER <password>');
    await anna.isTold('as a server operator');
    await world.picture(anna, 'help');
    assert.doesNotMatch(await anna.page.ask(() => JSON.stringify([sessionStorage, localStorage])), /secret/);

    const phone = await world.guest('phone', CHANNEL);
    phone.send('NICKSERV IDENTIFY anna second-secret');
    await phone.hears(/ 900 /);
    // A second PASSWD would disconnect the phone.
    await anna.page.reload();
    await anna.online();
    await anna.openConversation(CHANNEL);
    await anna.say('reloaded');
    await phone.hears(/:reloaded$/);
  },
};

export const withoutTls = {
  name: 'without-tls',
  title: 'the page takes no password over http:// if the room has TLS',
  async play(world) {
    await world.node.stop('SIGTERM');
    const [certificateFile, keyFile] = ['tls.crt', 'tls.key'].map((name) => path.join(world.node.folder, name));
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=chat.test'.split(' ');
    execFileSync('openssl', [...request, '-out', certificateFile, '-keyout', keyFile], { stdio: 'pipe' });
    await world.node.start({ listeners: { webs: { address: await reserve(), certificateFile, keyFile } } });
    const anna = await world.person('anna');
    await anna.visit(world.node.address);
    assert.ok(await anna.page.ask(() => document.getElementById('password').offsetParent === null));
    await world.picture(anna, 'form');
    await anna.join(world.node.address, CHANNEL);
    await anna.enter('/register correct-horse');
    await anna.isTold('open the chat’s address with https://');
  },
};
