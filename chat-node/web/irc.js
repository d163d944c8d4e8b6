// The IRC protocol: parses and formats lines, compares names, and applies the limits that a server
// advertises (ISUPPORT, numeric 005). Pure functions. Specifications: modern.ircdocs.horse, and
// “Message tags” on ircv3.net.

const TAG_UNESCAPE = { ':': ';', s: ' ', r: '\r', n: '\n', '\\': '\\' };
const TAG_ESCAPE = { ';': '\\:', ' ': '\\s', '\r': '\\r', '\n': '\\n', '\\': '\\\\' };
const utf8 = new TextEncoder();

/** Unescapes the value of a tag. A single backslash at the end is dropped, as specified. */
export function unescapeTag(value) {
  return value.replace(/\\(.?)/gs, (_, next) => TAG_UNESCAPE[next] ?? next);
}

export function escapeTag(value) {
  return value.replace(/[; \r\n\\]/g, (character) => TAG_ESCAPE[character]);
}

/**
 * Parses a line into `{ tags, source, command, params }`; returns null if it has no command. `tags`
 * has no prototype, so that a tag can have any name.
 */
export function parseLine(line) {
  let rest = line.replace(/[\r\n]+$/, '');
  const tags = Object.create(null);
  if (rest.startsWith('@')) {
    const [head, tail] = splitAtSpace(rest.slice(1));
    for (const tag of head.split(';')) {
      if (tag === '') continue;
      const equals = tag.indexOf('=');
      if (equals < 0) tags[tag] = '';
      else tags[tag.slice(0, equals)] = unescapeTag(tag.slice(equals + 1));
    }
    rest = tail;
  }
  let source = '';
  if (rest.startsWith(':')) {
    const [head, tail] = splitAtSpace(rest.slice(1));
    source = head;
    rest = tail;
  }
  const [command, tail] = splitAtSpace(rest);
  if (!/^[A-Za-z0-9]+$/.test(command)) return null;
  const params = [];
  rest = tail;
  while (rest !== '') {
    if (rest.startsWith(':')) {
      params.push(rest.slice(1));
      break;
    }
    const [head, next] = splitAtSpace(rest);
    params.push(head);
    rest = next;
  }
  return { tags, source, command: command.toUpperCase(), params };
}

/** Returns the text before and after the first spaces. */
function splitAtSpace(text) {
  const space = text.indexOf(' ');
  if (space < 0) return [text, ''];
  return [text.slice(0, space), text.slice(space).replace(/^ +/, '')];
}

/**
 * Formats `{ tags?, command, params? }` as a line. Throws an error if a parameter is not valid
 * there.
 */
export function formatLine({ tags = {}, command, params = [] }) {
  const words = [command];
  params.forEach((param, index) => {
    const last = index === params.length - 1;
    if (/[\r\n\0]/.test(param)) throw new Error(`${command}: a parameter contains a line break or NUL`);
    const needsColon = param === '' || param.startsWith(':') || param.includes(' ');
    if (needsColon && !last) {
      throw new Error(`${command}: only the last parameter may be empty, contain a space or start with ":"`);
    }
    words.push(needsColon ? `:${param}` : param);
  });
  const written = Object.entries(tags).map(([name, value]) => (value === '' ? name : `${name}=${escapeTag(value)}`));
  const prefix = written.length > 0 ? `@${written.join(';')} ` : '';
  return prefix + words.join(' ');
}

/** Parses the source of a line, such as `nick!user@host`. */
export function parseSource(source) {
  const match = /^([^!@]*)(?:!([^@]*))?(?:@(.*))?$/s.exec(source);
  return match ? { nick: match[1], user: match[2] ?? '', host: match[3] ?? '' } : { nick: source, user: '', host: '' };
}

/** Converts the name of a user or channel to lower case for comparisons (CASEMAPPING=ascii). */
export function fold(name) {
  return name.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
}

export function byteLength(text) {
  return utf8.encode(text).length;
}

/**
 * Splits text into pieces of at most `limit` UTF-8 bytes: at spaces if possible, never in a
 * character.
 */
export function splitText(text, limit) {
  const pieces = [];
  let rest = text;
  while (byteLength(rest) > limit) {
    let bytes = 0;
    let end = 0;
    let space = -1;
    for (const character of rest) {
      bytes += byteLength(character);
      if (bytes > limit) break;
      if (character === ' ' && end > 0) space = end;
      end += character.length;
    }
    if (end === 0) end = [...rest][0].length;
    const at = space > 0 ? space : end;
    pieces.push(rest.slice(0, at));
    rest = rest.slice(space > 0 ? at + 1 : at);
  }
  if (rest !== '' || pieces.length === 0) pieces.push(rest);
  return pieces;
}

/** The ISUPPORT tokens with the upload URL and the size limit in bytes. Both are missing if files are turned off. */
export const FILE_HOST = 'soju.im/FILEHOST';
export const MAX_FILE_SIZE = 'chatroom.dev/MAXFILESIZE';
/** The ISUPPORT token with the room's public key for Web Push. It is missing if push is turned off. */
export const VAPID = 'VAPID';

/** The parameters of ISUPPORT that apply until the server sends its own. */
export function defaultSupport() {
  return { CHANTYPES: '#', PREFIX: '(ov)@+', CHANMODES: 'beI,k,l,imnst', STATUSMSG: '@+', LINELEN: '512' };
}

/** Adds the tokens of a 005 line (its parameters without the nick and the text at the end). */
export function readSupport(support, tokens) {
  const next = { ...support };
  for (const token of tokens) {
    if (token.startsWith('-')) {
      delete next[token.slice(1)];
      continue;
    }
    const equals = token.indexOf('=');
    const name = equals < 0 ? token : token.slice(0, equals);
    const value = equals < 0 ? '' : token.slice(equals + 1);
    next[name] = value.replace(/\\x([0-9A-Fa-f]{2})/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
  }
  return next;
}

/** The ranks of channel members, highest first: `[{ mode: 'o', prefix: '@' }, …]`. */
export function memberRanks(support) {
  const match = /^\((\w*)\)(.*)$/.exec(support.PREFIX ?? '');
  if (!match) return [];
  return [...match[1]].map((mode, index) => ({ mode, prefix: match[2][index] }));
}

export function isChannel(name, support) {
  return name !== '' && (support.CHANTYPES ?? '#').includes(name[0]);
}

/** Splits a target such as `@#rust`, which reaches operators only, into prefix and channel. */
export function statusTarget(target, support) {
  const prefixes = support.STATUSMSG ?? '';
  if (prefixes.includes(target[0]) && isChannel(target.slice(1), support)) {
    return { prefix: target[0], target: target.slice(1) };
  }
  return { prefix: '', target };
}

/**
 * Parses a MODE line into `[{ add, mode, param, member }]`. `member`: the mode is a rank, `param` a
 * nick.
 */
export function readModes([letters = '', ...values], support) {
  const [list = '', always = '', whenSet = ''] = (support.CHANMODES ?? '').split(',');
  const members = memberRanks(support)
    .map((rank) => rank.mode)
    .join('');
  const changes = [];
  let add = true;
  for (const mode of letters) {
    if (mode === '+' || mode === '-') {
      add = mode === '+';
      continue;
    }
    const member = members.includes(mode);
    const hasParam = member || list.includes(mode) || always.includes(mode) || (add && whenSet.includes(mode));
    changes.push({ add, mode, member, param: hasParam ? (values.shift() ?? '') : '' });
  }
  return changes;
}

/**
 * The maximum bytes of text in a message to `target`, including the source that the server adds.
 */
export function textCapacity({ command = 'PRIVMSG', target, nick, support }) {
  const source = 1 + byteLength(nick) + 1 + Number(support.USERLEN ?? 18) + 1 + Number(support.HOSTLEN ?? 63) + 1;
  const head = command.length + 1 + byteLength(target) + 2;
  return Math.max(64, Number(support.LINELEN ?? 512) - 2 - source - head);
}
