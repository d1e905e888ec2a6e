// biome-ignore lint/suspicious/noExplicitAny: wrappers pass on whatever an application gives them
export type Unchecked = any;
export type Method = (this: Unchecked, ...args: Unchecked[]) => Unchecked;

/** What the prelude passes to each script in this directory. */
export interface Tools {
  /** Charges elementary operations, and throws once the call is out of gas or time. */
  charge(operations: number): void;
  /** Like `charge`, but cheaper: it batches small amounts. */
  cost(operations: number): void;
  /** Defines a non-enumerable property. */
  hide(object: object, key: PropertyKey, value: unknown): void;
  /** Wraps a method, keeping its name and length. */
  replace(object: object, key: string, wrap: (original: Method) => Method): void;
  /** Lets objects that inherit a frozen property assign their own. */
  heritable(object: object, key: PropertyKey): void;
  /** Records a nondeterministic read; throws in a derived value. */
  note(what: string): void;
  /** Whether a derived function is running. `note` would then throw, and fail its cell. */
  isPure(): boolean;
  /** Prototypes whose `length` getter the generic array methods can trust. */
  arrayLikes: Set<object>;
  /** Shared by the scripts that implement actions, each of which adds its part. */
  actions: Actions;
  shared: { locales: Locales };
  /** See native.rs. `undefined` means invalid input. */
  native: {
    random(length: number): ArrayBuffer;
    encode(text: string): ArrayBuffer;
    decode(encoding: string, bytes: ArrayBuffer, fatal: boolean): string | undefined;
    encoding(label: string): string | undefined;
    parseUrl(input: string, base: string | undefined): string[] | undefined;
    changeUrl(href: string, part: string, value: string): string[] | undefined;
    parsePair(pair: string): string[];
    /** Throws if the body is not a complete form. */
    parseForm(body: ArrayBuffer, contentType: string): { name: string; fileName?: string; type?: string; bytes: ArrayBuffer }[];
    zoneName(name: string): string | undefined;
    zoneAt(name: string, seconds: number): [offsetSeconds: string, abbreviation: string];
    localeLine(name: string): string | undefined;
    /** See collation.js. */
    collationKey(locales: unknown, options: object): string;
    withholdsAllIntl: boolean;
    overridden(): [classes: string[], methods: string[]];
  };
}

export interface Part {
  type: string;
  value: string;
}

export interface Formatter {
  readonly resolved: object;
  parts(value: unknown): Part[];
}

/** See locales.js. */
export interface Locales {
  /** The classes of numbers.js and dates.js, by the name of their constructor in `Intl`. */
  formatters: Record<string, new (method: string, locales: unknown, options: Record<string, unknown>) => Formatter>;
  /** The value of a line of locales.txt. */
  read(name: string): Unchecked;
  find(tag: string): Locale | undefined;
  /** Finds the first of the locales, or throws. */
  require(method: string, locales: unknown): Locale;
  unsupported(method: string, what: string): RangeError;
  text(parts: Part[]): string;
}

export interface Locale {
  tag: string;
  /** The tag in `resolvedOptions`. */
  resolved: string;
  /** The names of its lines with `NumberFormats` and `DateFormats`. The dates of en-US need none. */
  numbers: string;
  dates?: string;
  week: { firstDay: number; weekend: number[] };
  /** The requested tag's Unicode extension, and the hour cycle in it. */
  extension: string;
  cycle?: string;
}

export interface NumberLayout {
  /** For 1, -1, ∞ and -∞. `#` is the number, and `-`, `%` and `¤` are symbols. */
  patterns: string[];
  decimal: string;
  group: string;
  /** The digits in each group but the last. */
  groupSize: number;
  /** The digits of the smallest number that has groups. */
  fewestGrouped: number;
}

export interface NumberFormats {
  minus: string;
  percent: string;
  nan: string;
  /** Positions in `layouts`. */
  styles: { decimal: number; percent: number; currency: number };
  layouts: NumberLayout[];
  /** The currencies that have their own symbol or layout. */
  currencies: Record<string, [symbol: string, layout: number] | undefined>;
}

export interface DateFormats {
  /** Lists of the names of months, weekdays or equal parts of a day, joined by `|`. */
  names: string[];
  /** In `{Ml2}`, M is a field, l its style, and 2 a position in `names`. An hour has its cycle instead. */
  patterns: string[];
  /** Positions in `patterns`, in the order of the line `keys`. Null means that the format is not supported. */
  styles: (number | null)[];
  dates: (number | null)[];
  times: (number | null)[];
  /** For each date, the pattern that joins it, as `{D}`, to a time, `{T}`. */
  joins: (number | null)[];
}

/** A body as the node sends and receives it: whole, as a source that the node holds, or as a pipe that a script writes. */
export type WireBody = { text: string } | { base64: string } | { stream: number } | { pipe: number } | null;

/** A body that no code has read yet. */
export interface Origin {
  wire: WireBody;
  /** Aborts reading it. */
  signal?: AbortSignal;
  /** Whether only the heap limits reading a source whole. */
  isUnlimited?: boolean;
}

/** The body of a request or a response. */
export interface Content {
  readonly stream: ReadableStream;
  readonly isUsed: boolean;
  /** Marks it as used. */
  take(): Origin | ReadableStream;
  copy(): Content;
}

export interface Bodies {
  of(value: Origin | ReadableStream): Content;
  /** Converts whatever `fetch` accepts as a body. */
  extract(body: Unchecked): { content: Content | null; type?: string };
  read(content: Content | null): Promise<string | Uint8Array<ArrayBuffer>>;
  /** Makes a request that takes a body. `sent` resolves once a stream has been written or cancelled. */
  send(content: Content | null, request: (wire: WireBody) => Promise<Unchecked>): { result: Promise<Unchecked>; sent?: Promise<void> };
}

export interface Pipe {
  readonly number: number;
  /** Waits if the reader is behind. Resolves to false if that has found it gone. */
  write(bytes: Uint8Array, signal?: AbortSignal): Promise<boolean>;
  end(error?: string): void;
}

export interface Pipes {
  open(): Pipe;
  /** Writes a stream to a new pipe, which `send` hands to the node. */
  pump(stream: ReadableStream, send: (wire: WireBody) => Promise<unknown>): Promise<void>;
  fromBytes(load: () => Uint8Array): ReadableStream;
  /** Reads the source with this number. */
  fromNode(number: number | Promise<number>, signal?: AbortSignal): ReadableStream;
}

export interface Interfaces {
  /** Makes classes global, with their tags and enumerable members. */
  expose(...types: { name: string; prototype: object }[]): void;
  /** Lets instances assign their own methods, as libraries do, although the prototype is frozen. */
  overridable(type: { prototype: object }): void;
  /** Gives a class `entries`, `keys`, `values` and `forEach`. */
  iterable(type: { name: string; prototype: object }, pairsOf: (owner: unknown) => [string, unknown][]): void;
  /** Throws if there are too few arguments. */
  need(given: unknown[], count: number, method: string): void;
  options(value: unknown, what: string): Unchecked;
  choice(value: unknown, allowed: string[], option: string): string;
  /** A view of a buffer or another view; undefined for anything else. */
  bytesOf(value: unknown): Uint8Array<ArrayBuffer> | undefined;
  concat(chunks: Uint8Array[]): Uint8Array<ArrayBuffer>;
}

/** The node's report of a failed request. */
export interface WireError {
  name: string;
  message: string;
  code?: string;
  status?: number;
  outcome?: string;
  data?: unknown;
}

export interface WireMessage {
  method?: string;
  url?: string;
  status?: number;
  redirected?: boolean;
  headers: [string, string][];
  body: WireBody;
}

/** What runtime.js knows of the loaded bundle. */
export interface Bundle {
  declared: Map<string, { handler: Method; allow: unknown; spec: { endpoint: boolean } }>;
  nameOf(declaration: unknown): string;
  encode(value: unknown, context: string): string;
  thrown(error: unknown): string;
  deepFreeze<T>(value: T): T;
  fault(code: string, options: object): Error;
  /** Runs an access rule. */
  holds(rule: unknown, caller: object, args: unknown): boolean;
  /** Whether `@flower/auth` serves the endpoint `auth`. */
  hasLogins: boolean;
}

/** Bytes that reach the node beside the JSON of the requests. */
export type Attachment = [number: number, buffer: ArrayBuffer];

export interface Actions {
  interfaces: Interfaces;
  // requests.js
  /** The time at which the action started. */
  startedAt?: number;
  /** Runs a callback whose exception ends the action. */
  guarded(callback: () => void): void;
  /** Asks the node to do something. The promise rejects with a `WireError`, or the signal's reason. */
  request(what: object, signal?: AbortSignal | null): Promise<Unchecked>;
  /** Whether a request or a timer is unfinished. */
  isWaiting(): boolean;
  onDisconnect(run: () => void): void;
  /** Sends a request that has no response. */
  notify(what: object): void;
  /** Sends a buffer, which must not change any more. Returns the number by which a request refers to it. */
  attach(buffer: ArrayBuffer): number;
  /** Runs a function once the action has nothing more to do about the current event. */
  defer(run: () => void): void;
  /** Starts accepting requests. `fail` receives the exceptions of timers and listeners. */
  open(fail: (error: unknown) => void): void;
  settle(id: number, value: unknown, error: WireError | undefined): void;
  /** Takes the requests and cancellations since the last time. */
  take(): { requests: object[]; cancelled: number[]; attachments: Attachment[] };
  // Only in isolates that have streams.
  /** The exports of web-streams-polyfill. */
  streams: Record<string, { prototype: object }>;
  pipes: Pipes;
  /** The output of a text codec that reads `source` itself, if `pair` is one that nothing else uses. */
  pullThrough(source: ReadableStream, pair: unknown): ReadableStream | undefined;
  blobBytes(blob: unknown): Uint8Array<ArrayBuffer>;
  forms: {
    encode(form: FormData): { bytes: Uint8Array; type: string };
    /** The bytes must fill their buffer. */
    decode(bytes: Uint8Array<ArrayBuffer>, contentType: string): FormData;
  };
  bodies: Bodies;
  // fetch.js
  requestFrom(message: WireMessage, getSignal: () => AbortSignal): Request;
  responseFrom(message: WireMessage, origin?: Omit<Origin, "wire">): Response;
  contentOf(message: Request | Response): Content | null;
  // endpoint.js
  serve(handler: Method, context: object, request: Unchecked): Promise<WireMessage>;
  // actions.js
  /** Like `request`, but rejects with a `CallError` or a declared fault. */
  ask(what: object): Promise<Unchecked>;
  /** Whose access rules apply to a request with these options. */
  principal(method: string, options: object): object | string;
  encode: Bundle["encode"];
  /** Further methods of `ctx`, from the scripts that follow. */
  methods: Record<string, Method>;
  load(bundle: Bundle): void;
  deliver(event: string, attachment?: ArrayBuffer): void;
  noteRejection(promise: unknown, reason: unknown, isHandled: boolean): void;
  effects(hasUnawaitedWork: () => boolean): { json: string; attachments: Attachment[] };
}
