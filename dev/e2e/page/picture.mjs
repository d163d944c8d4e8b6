// Takes the picture of the web page for the README, on a machine with a font for emoji:
//
//     node dev/e2e/page/picture.mjs target/debug/chat-node docs/images/page.png

import path from 'node:path';

import { Browser, findChromium } from './browser.mjs';
import { reads, useTool } from './messages.mjs';
import { World } from './world.mjs';

const [program, picture] = process.argv.slice(2).map((file) => path.resolve(file));
if (!picture) throw new Error('usage: node dev/e2e/page/picture.mjs CHAT_NODE PICTURE');

const CHANNEL = '#lounge';
const browser = await Browser.launch(findChromium());
const world = new World({ browser, program });
try {
  await world.node.start();
  const ann = await world.joined('ann', CHANNEL, { width: 1120, height: 600 });
  const bob = await world.guest('bob', CHANNEL);
  const cat = await world.joined('cat', CHANNEL);
  await ann.hasPeople(3);
  await ann.say('/topic Release 0.2 · rollout on Friday');
  await ann.say('The new nodes are up. Did anybody notice the rollout?');
  bob.send(`PRIVMSG ${CHANNEL} :No. My client moved to another node and missed nothing.`);
  await ann.isTold('missed nothing');
  await cat.say(
    'Same here. `kubectl` agrees:\n```\nNAME     READY   STATUS    RESTARTS\nchat-0   1/1     Running   0\n```',
  );
  await ann.isTold('Same here.');
  await useTool(ann, 'No. My client', 'reply');
  await ann.say('Then let us scale to five nodes.');
  await useTool(cat, 'Then let us', 'react');
  await cat.page.click('#message-menu [data-reaction="🚀"]');
  await reads(ann, '.reaction-sign', '🚀');
  await ann.page.hover('#say');
  bob.send('PRIVMSG ann :Do you have a minute?');
  await ann.page.until('the direct message is counted', () => document.querySelector('.tab.meant .badge'));
  await ann.page.screenshot(picture);
} finally {
  await world.close();
  await browser.close();
}
