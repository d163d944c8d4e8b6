// Tracks the batches of IRCv3. History, search results and preferences are collected and returned as
// a whole, and a multiline message as one line; all other lines are returned at once, with the
// context of their batch.

import { MULTILINE, joinMultiline } from './messages/multiline.js';

const MAX_OPEN = 64;
const MAX_LINES = 5_000;
const COLLECTED = new Map([
  ['chathistory', 'history'],
  ['soju.im/search', 'search'],
  ['chatroom.dev/preferences', 'preferences'],
  ['chatroom.dev/archives', 'archives'],
]);
const CONTEXT_TAG = 'draft/chathistory-context';
const RESUME = 'chatroom.dev/resume';

export class Batches {
  #open = new Map();

  /**
   * Accepts one parsed line and returns what it completes, or null:
   * `{ kind: 'line', message, label, replay }`, `{ kind: 'replayEnd' }`, or
   * `{ kind, target, messages, tags, label }` with a kind of `COLLECTED`. `label` is that of the line or
   * of an enclosing batch; `replay` is true for lines that a resumed session had missed.
   */
  accept(message) {
    if (message.command === 'BATCH') return this.#handleBatch(message);
    const enclosing = this.#enclosingBatches(message.tags.batch);
    const collecting = enclosing.find((batch) => batch.type === MULTILINE || COLLECTED.has(batch.type));
    if (collecting) {
      if (collecting.messages.length < MAX_LINES) collecting.messages.push(message);
      return null;
    }
    return {
      kind: 'line',
      message,
      label: message.tags.label ?? enclosing.find((batch) => batch.label)?.label ?? '',
      replay: enclosing.some((batch) => batch.type === RESUME),
    };
  }

  #handleBatch(message) {
    const [reference = '', type = '', ...params] = message.params;
    const name = reference.slice(1);
    if (reference.startsWith('+')) {
      if (this.#open.size >= MAX_OPEN) this.#open.delete(this.#open.keys().next().value);
      const parent = message.tags.batch ?? '';
      const label = message.tags.label ?? this.#enclosingBatches(parent).find((batch) => batch.label)?.label ?? '';
      this.#open.set(name, { type: type.toLowerCase(), params, label, parent, opening: message, messages: [] });
      return null;
    }
    const batch = this.#open.get(name);
    this.#open.delete(name);
    if (batch?.type === MULTILINE) {
      const joined = joinMultiline(batch.opening, batch.messages);
      return joined && this.accept(joined);
    }
    if (COLLECTED.has(batch?.type)) {
      const { type, params, messages, opening, label } = batch;
      // The server moves reactions directly after their message. Paging and merging need chronological order.
      if (messages.some(({ tags }) => CONTEXT_TAG in tags)) {
        messages.sort((a, b) => Date.parse(a.tags.time) - Date.parse(b.tags.time));
      }
      return { kind: COLLECTED.get(type), target: params[0] ?? '', messages, tags: opening.tags, label };
    }
    return batch?.type === RESUME ? { kind: 'replayEnd' } : null;
  }

  /** The batches that contain a line, innermost first. */
  #enclosingBatches(reference) {
    const found = [];
    let name = reference ?? '';
    while (name !== '' && found.length < MAX_OPEN) {
      const batch = this.#open.get(name);
      if (!batch) break;
      found.push(batch);
      name = batch.parent;
    }
    return found;
  }
}
