// Takes the picture of the web page for the README, on a machine with a font for emoji:
//
//     node dev/e2e/page/picture.mjs target/debug/chat-node docs/images/page.png

import path from 'node:path';

import { register, registered } from './account.mjs';
import { Browser, findChromium } from './browser.mjs';
import { enableFiles, hasAttachments, hasImages, paste } from './files.mjs';
import { declareHook, postAlert, postToHook } from './hook.mjs';
import { reads, useTool } from './messages.mjs';
import { World } from './world.mjs';

const [program, picture] = process.argv.slice(2).map((file) => path.resolve(file));
if (!picture) throw new Error('usage: node dev/e2e/page/picture.mjs CHAT_NODE PICTURE');

const CHANNEL = '#alerts';
const browser = await Browser.launch(findChromium());
const world = new World({ browser, program });
try {
  await world.node.start();
  await enableFiles(world, {
    chat: { channels: [{ name: CHANNEL, topic: 'Production alerts' }], history: { maxAge: '365d' } },
    hooks: [declareHook(world, CHANNEL)],
  });
  const ann = await world.joined('ann', '#general', { width: 1120, height: 740 });
  await register(ann);
  (await registered(world, 'dan', CHANNEL)).send('QUIT');
  const bob = await world.guest('bob', CHANNEL);
  const cat = await world.joined('cat', CHANNEL);
  await register(cat);
  for (const channel of ['#inc-42', CHANNEL]) {
    await ann.say(`/join ${channel}`);
    await ann.isIn(channel);
  }
  await reads(ann, '.person.offline .person-nick', 'dan');
  await postAlert(world, 'firing');
  await paste(cat, { chart: 'Disk usage: db-1, pg_wal' });
  await hasAttachments(cat, 'uploaded');
  await cat.say('@ann the **WAL archive** is stuck:');
  await hasImages(ann, 1);
  await useTool(ann, '@ann', 'reply');
  await ann.say('The bucket’s key had expired. I have replaced it, details in #inc-42.');
  await useTool(cat, 'The bucket', 'react');
  await cat.page.click('#message-menu [data-reaction="🚀"]');
  await reads(ann, '.reaction-sign', '🚀');
  await postToHook(world, { attachments: [{ color: 'good', title: '[RESOLVED] DiskFull (db-1 critical)' }] });
  await ann.isTold('RESOLVED');
  await ann.page.hover('#say');
  bob.send('PRIVMSG ann :Do you have a minute?');
  await ann.page.until('the direct message is counted', () => document.querySelector('.tab.meant .badge'));
  await ann.page.screenshot(picture);
} finally {
  await world.close();
  await browser.close();
}
