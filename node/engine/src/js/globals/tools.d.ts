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
  heritable(object: object, key: string): void;
  /** Records a nondeterministic read; throws in a derived value. */
  note(what: string): void;
  /** Prototypes whose `length` getter the generic array methods can trust. */
  arrayLikes: Set<object>;
  /** Shared by the scripts that implement actions, each of which adds its part. */
  actions: Actions;
  /** See native.rs. `undefined` means invalid input. */
  native: {
    random(length: number): ArrayBuffer;
    encode(text: string): ArrayBuffer;
    decode(encoding: string, bytes: ArrayBuffer, fatal: boolean): string | undefined;
    encoding(label: string): string | undefined;
    parseUrl(input: string, base: string | undefined): string[] | undefined;
    changeUrl(href: string, part: string, value: string): string[] | undefined;
    parsePair(pair: string): string[];
  };
}

/** A body as the node sends and receives it. */
export type WireBody = { text: string } | { base64: string } | null;

/** The node's report of a failed request. */
export interface WireError {
  name: string;
  message: string;
  code?: string;
  status?: number;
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
}

export interface Actions {
  // events.js
  /** Asks the node to do something. The promise rejects with a `WireError`, or the signal's reason. */
  request(what: object, signal?: AbortSignal | null): Promise<Unchecked>;
  /** Starts accepting requests. `fail` receives the exceptions of timers and listeners. */
  open(fail: (error: unknown) => void): void;
  settle(id: number, value: unknown, error: WireError | undefined): void;
  /** Takes the requests and cancellations since the last time. */
  take(): { requests: object[]; cancelled: number[] };
  // fetch.js
  requestFrom(message: WireMessage): Request;
  responseToWire(response: unknown): WireMessage;
  // actions.js
  /** Like `request`, but rejects with a `CallError` or a declared fault. */
  ask(what: object): Promise<Unchecked>;
  /** Further methods of `ctx`, from the scripts that follow. */
  methods: Record<string, Method>;
  load(bundle: Bundle): void;
  deliver(event: string): void;
  effects(): string;
}
