// Plays the planned year on a real chat node, whose clock libfaketime sets to the time of each moment.

import fs from 'node:fs';
import path from 'node:path';

import { ChatNode } from '../chat-node.mjs';
import { until } from '../wait.mjs';
import { Author } from './author.mjs';
import { planYear } from './plan.mjs';
import { Random } from './random.mjs';
import { configureTeamRoom, postAlert } from './team-room.mjs';
import { ACCOUNTS, randomAlert } from './texts.mjs';

/** @import { Facts, Moment } from './plan.mjs' */
/** @typedef {{ seed: number, alertCount: number }} Parameters */
/** @typedef {Parameters & { facts: Facts, dataDirectory: string }} Year */

/** The year ends this long before its generation starts, so that the node's clock is never ahead of the host's. */
const END_MARGIN_MS = 15 * 60_000;
const LIFTED_COMMAND_LIMITS = { commandBurst: 100_000, commandsPerSecond: 100_000 };
const LIFTED_HOOK_LIMITS = { burst: 10_000, messagesPerMinute: 6_000 };

/**
 * Returns the year in `directory`, and first generates it if the directory is empty or does not exist.
 * @param {string} program The chat node's binary.
 * @param {string} directory
 * @param {Parameters} parameters
 * @returns {Promise<Year>}
 */
export async function loadOrGenerateYear(program, directory, parameters) {
  const dataDirectory = path.join(directory, 'data');
  const description = path.join(directory, 'year.json');
  fs.mkdirSync(directory, { recursive: true });
  if (fs.readdirSync(directory).length === 0) {
    const facts = await generate(program, dataDirectory, parameters);
    fs.writeFileSync(description, JSON.stringify({ ...parameters, facts }));
  }
  if (!fs.existsSync(description)) {
    throw new Error(`${directory} is not empty, and contains no generated year. Choose another directory`);
  }
  const year = JSON.parse(fs.readFileSync(description, 'utf8'));
  if (year.seed !== parameters.seed || year.alertCount !== parameters.alertCount) {
    throw new Error(
      `${directory} was generated with --seed ${year.seed} --alerts ${year.alertCount}. ` +
        'Pass these options, or choose another directory',
    );
  }
  return { ...year, dataDirectory };
}

/**
 * @param {string} program
 * @param {string} dataDirectory
 * @param {Parameters} parameters
 */
async function generate(program, dataDirectory, { seed, alertCount }) {
  const startedAt = Date.now();
  const random = new Random(seed);
  const { moments, facts } = planYear(random, startedAt - END_MARGIN_MS, alertCount);
  const node = new ChatNode(program);
  const clockFile = path.join(node.folder, 'clock');
  /** @type {Map<string, Author>} */
  const authors = new Map();
  try {
    const config = configureTeamRoom(node);
    Object.assign(config.limits, LIFTED_COMMAND_LIMITS);
    Object.assign(config.hooks[0], LIFTED_HOOK_LIMITS);
    setClock(clockFile, moments[0].time);
    await node.startWithFakeClock(config, { FAKETIME_TIMESTAMP_FILE: clockFile, FAKETIME_NO_CACHE: '1' });
    // The node reads its account files in the background, after it is ready.
    for (const { nick } of ACCOUNTS) {
      authors.set(nick, await until(`${nick} can sign in`, () => Author.signIn(node.irc, nick).catch(() => null)));
    }

    let month = '';
    for (const moment of moments) {
      const previousMonth = month;
      month = new Date(moment.time).toISOString().slice(0, 7);
      if (month !== previousMonth) console.error(`generating ${month} (${secondsSince(startedAt)} s)`);
      setClock(clockFile, moment.time);
      const alerts = Array.from({ length: moment.alertCount }, () => postAlert(node, randomAlert(random)));
      await Promise.all([...alerts, ...sendCommands(authors, moment)]);
    }
    // The last moment has a command of each account that is still connected.
    await Promise.all(moments.at(-1).commands.map(({ nick }) => authors.get(nick).execute(['QUIT'])));
    await node.stop('SIGTERM');
    fs.cpSync(node.dataDirectory, dataDirectory, { recursive: true });
    console.error(`generated the year in ${secondsSince(startedAt)} s`);
    return facts;
  } catch (error) {
    throw new Error(`cannot generate the year: ${error.message}\nthe chat node’s log ends with:\n${node.log}`, {
      cause: error,
    });
  } finally {
    for (const author of authors.values()) author.close();
    await node.close();
  }
}

/**
 * Returns a promise for each account that has commands.
 * @param {Map<string, Author>} authors
 * @param {Moment} moment
 */
function sendCommands(authors, { commands }) {
  return [...authors].flatMap(([nick, author]) => {
    const lines = commands.filter((command) => command.nick === nick).map(({ line }) => line);
    return lines.length > 0 ? [author.execute(lines)] : [];
  });
}

/**
 * Sets the node's clock, which keeps running. The file is replaced atomically, because the node reads it all the time.
 * @param {string} clockFile
 * @param {number} time
 */
function setClock(clockFile, time) {
  fs.writeFileSync(`${clockFile}.next`, `-${((Date.now() - time) / 1000).toFixed(3)}\n`);
  fs.renameSync(`${clockFile}.next`, clockFile);
}

/** @param {number} time */
function secondsSince(time) {
  return Math.round((Date.now() - time) / 1000);
}
