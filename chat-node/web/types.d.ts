// The parts of the page's state that modules with types use. `conversations.js` explains the fields of a `Buffer`.

/** A line to send. `cost` is what it takes of the rate limit, and `batch` has the lines that must follow at once. */
export interface Message {
  tags?: Record<string, string>;
  command: string;
  params: string[];
  cost?: number;
  batch?: Message[];
}

/** A line of the server. A multiline message is one line, with line breaks in its text. */
export interface Line extends Message {
  tags: Record<string, string>;
  source: string;
}

/** A batch of history, search results or preferences. `tags` are those of its opening line. */
export interface Batch {
  messages: Line[];
  tags: Record<string, string>;
}

export interface Refusal {
  text: string;
  code: string;
  subject: string;
  temporary: boolean;
}

export interface Item {
  key: string;
  kind: string;
  time: number;
  msgid?: string;
  text?: string;
  from?: string;
  /** `nick!user@host` of the author. Only lines of the server have it. */
  source?: string;
  account?: string;
  self?: boolean;
  /** The prefix of a message to one rank, such as `@`. */
  to?: string;
  mention?: boolean;
  ignored?: boolean;
  /** It came as it was written, not from history. */
  live?: boolean;
  /** The delivery state of an own message. */
  state?: string;
  /** The msgid that a reply, reaction or redaction is about. */
  about?: string;
  /** A reaction that is taken back. */
  removes?: boolean;
  /** What a correction claims: the msgids of its earlier versions, and the time of the first. */
  replaces?: string[];
  written?: number;
  /** The channel of an invitation. */
  channel?: string;
  /** The kind that a deleted item had. */
  was?: string;
  /** Of a gap: history cannot fill it; the first msgid after it, if the server has reported it. */
  final?: boolean;
  oldest?: string;
}

export interface Reaction {
  text: string;
  nicks: string[];
  isOwn: boolean;
}

export type Quote = { status: 'shown'; from: string; text: string } | { status: 'deleted' | 'ignored' | 'unknown' };

/** An item as the user sees it. A corrected message has the `key` and `time` of its first version. */
export interface Shown extends Item {
  /** The msgids of the earlier versions; only a corrected message has them. */
  versions?: string[];
  quote?: Quote;
  reactions?: Reaction[];
}

export interface Buffer {
  id: symbol;
  name: string;
  kind: 'server' | 'channel' | 'direct';
  joined: boolean;
  pendingJoin: boolean;
  members: Map<string, { nick: string; modes: string }>;
  items: Item[];
  loading: string;
  reloading: boolean;
  end: string;
  unread: number;
  mentions: number;
  moreUnread: boolean;
  readUpTo: number | null;
  toldUpTo: number;
  countsFrom: number | null;
  catchingUp: boolean;
  marker: number | null;
  typing: { nick: string; until: number; isPaused: boolean }[];
}

export interface Preferences {
  registeredOnly: boolean;
  accepted: string[];
  /** Masks. */
  silenced: string[];
  /** Keys of conversations. */
  muted: string[];
  /** They were made while the server kept none. */
  isLocal: boolean;
}

/** Older messages of the open conversation that are not connected to those of its buffer. */
export interface Excerpt {
  items: Item[];
  loading: boolean;
  hasOlder: boolean;
  hasNewer: boolean;
}

export interface Hit extends Item {
  msgid: string;
  /** The name of its conversation. */
  conversation: string;
}

export interface Search {
  /** The words and phrases to highlight. */
  terms: string[];
  /** Newest first. */
  hits: Hit[];
  /** The time from which a further search would go back; empty at the end. */
  more: string;
  loading: boolean;
  error: string;
}

export interface MultilineLimits {
  bytes: number;
  lines: number;
}

export interface State {
  status: { phase: string };
  nick: string;
  account: string;
  isOperator: boolean;
  caps: Set<string>;
  multiline: MultilineLimits | null;
  support: Record<string, string>;
  buffers: Map<string, Buffer>;
  active: string;
  visible: boolean;
  channelKeys: Map<string, string>;
  preferences: Preferences;
  excerpt: Excerpt | null;
  /** The message that the log is to show. Each jump is a new object. */
  jump: { msgid: string } | null;
  search: Search | null;
}

/** What the user wants to send. The `kind` is `privmsg`, `notice`, `action`, `react` or `unreact`. */
export interface Outgoing extends Pick<Item, 'about' | 'replaces' | 'written'> {
  target: string;
  kind: string;
  text: string;
}

export interface OutboxEntry extends Outgoing {
  id: number;
  time: number;
  state: string;
  tried: boolean;
  reason?: string;
}

export type Answer = (refusal: Refusal | null, batch?: Batch) => void;

/** What the `ChatClient` lends to the modules that send something. */
export interface Session {
  state(): State;
  isOnline(): boolean;
  dispatch(event: { type: string } & Record<string, unknown>): void;
  /** Returns false without a connection. */
  send(message: Message): boolean;
  /** Sends a line about the conversation `key` after all that the user sends. `context` comes back with its answer. */
  request(message: Message, key: string, context?: object): void;
  /** Calls `answer` once: with the first line or batch of the response, or with a refusal if the connection is lost. */
  ask(message: Message, answer: Answer): void;
  /** Adds a row of the kind `info` or `error` to the open conversation. */
  note(kind: string, text: string): void;
  store: { record: Record<string, any>; update(changes: object): void };
  now(): number;
  setTimeout(callback: () => void, delay: number): unknown;
  clearTimeout(timer: unknown): void;
}
