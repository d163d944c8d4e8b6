// Formats a transcript as Markdown or JSON lines. Each function returns the file in chunks. Pure functions.

import { nameLabel } from '../accounts/display-names.js';
import { isHostedAt, linkAt, parseFileLink } from '../attachments/file-links.js';
import { plainText, readFormatting } from '../formatting.js';
import { groupByLink, listMarker, parseMessage, textWithoutSyntax } from '../markup/markup.js';
import { countEntries } from './transcript-loader.js';

/** @import { Block, Span } from '../markup/markup.js' */
/** @import { Shown } from '../types.js' */
/** @import { Transcript } from './transcript-loader.js' */

const REACTIONS_OMITTED = 'Some reactions are missing, because there were too many.';
const LINKS_UNCHECKED = 'Some links to files may have an old address, because the file storage was unavailable. Download the conversation again later.';
/** Characters other than CR and LF that some programs treat as line breaks. */
const UNICODE_LINE_BREAKS = /[\u0085\u2028\u2029]/g;
const NO_BREAK_SPACE = '\u00a0';

/**
 * Returns a sentence for each way in which a transcript is incomplete.
 * @param {Transcript} transcript
 */
export function listCaveats({ omitsReactions, hasUncheckedLinks }) {
  return [...(omitsReactions ? [REACTIONS_OMITTED] : []), ...(hasUncheckedLinks ? [LINKS_UNCHECKED] : [])];
}

/** @param {Transcript} transcript */
export function formatJsonLines({ conversation, messages }) {
  const byId = indexByVersion(messages);
  return messages.map((message) => {
    const parent = byId.get(message.about);
    const json = JSON.stringify({
      id: firstMsgid(message),
      time: new Date(message.time).toISOString(),
      conversation,
      nick: message.from,
      displayName: message.displayName || undefined,
      account: message.account || null,
      bot: Boolean(message.bot),
      kind: message.topic === undefined ? message.kind : 'topic',
      text: plainText(message.topic ?? message.text),
      edited: Boolean(message.versions),
      replyTo: parent ? firstMsgid(parent) : message.about || null,
      reactions: (message.reactions ?? []).map(({ text, nicks }) => ({ text, nicks })),
    });
    const escape = (/** @type {string} */ character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
    return `${json.replace(UNICODE_LINE_BREAKS, escape)}\n`;
  });
}

/**
 * Each message is a heading followed by a block quote. The text is parsed and written again with escapes, so that it
 * cannot leave its quote, or contain headings or HTML. Only the room's own files become images.
 * @param {Transcript} transcript
 */
export function formatMarkdown(transcript) {
  const { conversation, from, to, messages, topic, fileHost } = transcript;
  const start = from > 0 ? formatTime(from) : 'the start of the stored history';
  const header = [
    `# Transcript of ${escapeText(conversation)}`,
    '',
    `${countEntries(messages)} from ${start} to ${formatTime(to - 1)}.`,
    'Deleted and expired messages are not included.',
    ...listCaveats(transcript),
    ...(topic ? ['', `Current topic: ${formatTopic(topic)}`] : []),
    '',
  ];
  const byId = indexByVersion(messages);
  const entries = messages.map((message) =>
    message.topic === undefined ? formatEntry(message, byId.get(message.about), fileHost) : formatTopicChange(message),
  );
  return [header.join('\n'), ...entries];
}

/** @param {Shown} change */
function formatTopicChange({ time, from = '', displayName, account, topic = '' }) {
  const author = nameLabel(from, displayName);
  const byline = account && account !== from ? `${author} (account ${account})` : author;
  const heading = `### ${formatTime(time)} · ${escapeText(byline)}`;
  return topic === '' ? `\n${heading} cleared the topic\n` : `\n${heading} set the topic\n\n> ${formatTopic(topic)}\n`;
}

/** @param {string} topic Has IRC formatting and URLs, but no Markdown. */
function formatTopic(topic) {
  /** @type {{ text: string, styles: string[], href?: string }[]} */
  const spans = readFormatting(topic);
  const linkTo = (/** @type {string | undefined} */ href) => (href ? { href, hasLabel: false } : undefined);
  return formatLine(spans.map(({ text, styles, href }) => ({ text, styles, isSyntax: false, link: linkTo(href) })), '');
}

/**
 * @param {Shown} message
 * @param {Shown | undefined} parent The message that it replies to, if that is in the transcript.
 * @param {string} fileHost
 */
function formatEntry(message, parent, fileHost) {
  const { time, from = '', displayName, account, bot, kind, text = '', versions, about, reactions = [] } = message;
  const notes = [
    account && account !== from && `account ${account}`,
    bot && 'bot',
    kind !== 'message' && kind,
    versions && 'edited',
    about && `reply to ${parent ? `${parent.from} at ${formatTime(parent.time)}` : 'an earlier message'}`,
  ].filter(Boolean);
  const author = nameLabel(from, displayName);
  const byline = notes.length > 0 ? `${author} (${notes.join(', ')})` : author;
  const body = formatBody(parseMessage(text.replace(UNICODE_LINE_BREAKS, '\n'), from), fileHost);
  const paragraphs = [`### ${formatTime(time)} · ${escapeText(byline)}`, body.map((line) => `> ${line}`).join('\n')];
  if (reactions.length > 0) {
    const list = reactions.map((reaction) => `${reaction.text} (${reaction.nicks.join(', ')})`);
    paragraphs.push(`Reactions: ${escapeText(list.join(', '))}`);
  }
  return `\n${paragraphs.join('\n\n')}\n`;
}

/**
 * @param {Block[]} blocks
 * @param {string} fileHost
 */
function formatBody(blocks, fileHost) {
  /** @type {number[]} The indentation of each list around the current line. */
  let indents = [];
  return blocks.flatMap(({ spans, isCode, isQuoted, listItem }, index) => {
    const previous = blocks[index - 1];
    const quote = isQuoted ? '> ' : '';
    const hasSameQuoting = Boolean(previous?.isQuoted) === Boolean(isQuoted);
    const continuesBlock = hasSameQuoting && Boolean(previous?.listItem) === Boolean(listItem);
    // Without a blank line, Markdown would add this line to the preceding list item or quote.
    const separator = previous && !continuesBlock ? [previous.isQuoted ? quote : ''] : [];
    if (isCode) return [...separator, ...formatCodeBlock(textWithoutSyntax(spans))];
    const outerIndents = continuesBlock && listItem ? indents.filter((indent) => indent < listItem.indent) : [];
    indents = listItem ? [...outerIndents, listItem.indent] : [];
    const marker = listItem ? '    '.repeat(outerIndents.length) + listMarker(listItem) : '';
    const hardBreak = index < blocks.length - 1 ? '  ' : '';
    return [...separator, quote + marker + formatLine(spans, fileHost) + hardBreak];
  });
}

/** @param {string} code */
function formatCodeBlock(code) {
  const longestRun = Math.max(2, ...(code.match(/`+/g) ?? []).map((run) => run.length));
  const fence = '`'.repeat(longestRun + 1);
  return [fence, ...code.split('\n'), fence];
}

/**
 * @param {Span[]} line
 * @param {string} fileHost The upload URL whose images are embedded, or an empty string for none.
 */
function formatLine(line, fileHost) {
  const parts = groupByLink(line.filter(({ isSyntax }) => !isSyntax)).map(({ link, spans }) => {
    const text = spans.map(formatSpan).join('');
    if (!link) return text;
    const url = formatUrl(link.href, spans[0].styles.includes('mono') ? '' : fileHost);
    return link.hasLabel ? `${text} (${url})` : url;
  });
  return parts
    .join('')
    .trimEnd()
    .replace(/^[ \t]+/, (indent) => NO_BREAK_SPACE.repeat(indent.replaceAll('\t', '    ').length))
    .replace(/^[#>+=:-]/, '\\$&')
    .replace(/^(\d+)([.)])(?=\s|$)/, '$1\\$2');
}

/**
 * Returns an image for one of the room's image files, and a link for any other URL. Opening a transcript therefore
 * contacts no other site.
 * @param {string} href
 * @param {string} fileHost
 */
function formatUrl(href, fileHost) {
  const file = fileHost ? parseFileLink(href) : null;
  if (file?.isImage && isHostedAt(file, fileHost)) return `![${escapeText(file.name)}](<${linkAt(file, fileHost)}>)`;
  // Brackets are encoded because a renderer that misses the start of the URL could read them as a link or an image.
  return `<${href.replace(/\]\(/g, '%5D(')}>`;
}

/** @param {Span} span */
function formatSpan({ text, styles }) {
  const content = text.trim();
  if (content === '') return text;
  // Renderers disagree on where a code span starts, for example directly after a URL. Code that would be unsafe
  // outside a code span is therefore written as escaped text.
  const isSafeCode = styles.includes('mono') && !/[<`]|\][(:]/.test(content);
  const emphasis = (styles.includes('bold') ? '**' : '') + (styles.includes('italic') ? '*' : '');
  return text.replace(content, () => emphasis + (isSafeCode ? `\`${content}\`` : escapeText(content)) + emphasis);
}

/**
 * Escapes text for use within a line of Markdown.
 * @param {string} text
 */
function escapeText(text) {
  return text
    .replace(/[\p{Cc}\u2028\u2029]/gu, ' ')
    .replace(/[\\`*[\]~|$]|(?<![\p{L}\p{N}])_|_(?![\p{L}\p{N}])/gu, '\\$&')
    .replace(/&(?=#?\w+;)/g, '&amp;')
    .replaceAll('<', '&lt;');
}

/** @param {number} time */
function formatTime(time) {
  return `${new Date(time).toISOString().slice(0, 19).replace('T', ' ')} UTC`;
}

/** @param {Shown} message */
function firstMsgid({ msgid, versions }) {
  return versions?.[0] ?? msgid;
}

/** @param {Shown[]} messages */
function indexByVersion(messages) {
  return new Map(
    messages.flatMap((message) => [message.msgid, ...(message.versions ?? [])].map((id) => [id, message])),
  );
}
