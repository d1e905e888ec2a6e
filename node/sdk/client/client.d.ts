/** A JSON value. */
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };

/** How fresh a read must be; a client's first is `fresh`, and later ones are `session`: never older than what it has seen. */
export type ReadClass = "local" | "session" | "fresh" | { bounded: number };

/** A JWT from the identity provider, if the user is signed in. */
export type UserToken = string | null | undefined;

export interface Options {
  /** The client token, or a function that is called for every request to get it. */
  token?: string | (() => string | Promise<string>);
  /**
   * Calls as an end user, or anonymously if there is no token. A function is called for every
   * request; with `refresh`, it should renew the token. A client belongs to its first user: with
   * another's token, its calls and watches fail with `user-changed`, so create a new one.
   */
  userToken?: UserToken | ((request: { refresh: boolean }) => UserToken | Promise<UserToken>);
  /** Replaces the global `fetch`. */
  fetch?: typeof fetch;
  /** The partition of all calls, watches and workers; `_` if the option is omitted. `undefined` throws, so that a missing tenant cannot select `_`. */
  partition?: string;
  /**
   * Returns the URL of a Raft group. Once a response has named the partition's group, requests go
   * there directly instead of through another group's node.
   */
  groupUrl?: (group: number) => string | undefined;
  /**
   * Commits each partition's mutations in the order of their calls, also across retries and
   * failovers. It is on with `userToken`, and in a page without `token`.
   */
  ordered?: boolean;
}

/** A snapshot of a client's connection. */
export interface Connection {
  /**
   * `connecting` until the first attempt ends, then `connected` or `reconnecting` as the latest
   * attempt of a call or watch succeeds or fails.
   */
  readonly status: "connecting" | "connected" | "reconnecting" | "closed";
  /** The number of mutations that have not ended yet. */
  readonly pending: number;
}

export interface CallOptions {
  /**
   * How long to retry, in milliseconds. Defaults to 60,000, and is cut to about 5,000 if no node
   * has ever responded. During an outage, a mutation that may have committed is retried past this
   * timeout until its outcome is known; use `signal` for a hard limit.
   */
  timeoutMs?: number;
  /** Cancels the call. */
  signal?: AbortSignal;
}

export interface QueryOptions extends CallOptions {
  read?: ReadClass;
}

/** By query name, pure functions from a watched result and its arguments to the expected result. */
export type Optimistic = { [query: string]: ((result: any, args: any) => unknown) | undefined };

/** The same with an application's types. */
export type TypedOptimistic<App> = {
  [K in Names<App, "query">]?: (result: Result<App, "query", K>, args: Args<App, "query", K>) => Result<App, "query", K>;
};

export interface MutateOptions<Updates = Optimistic> extends CallOptions {
  /** The idempotency key; a new UUIDv7 by default. Save it to retry after a crash. */
  key?: string;
  /** Changes watched results at once, until they include the mutation or it fails. */
  optimistic?: Updates;
}

export interface ActionOptions {
  /** How long to retry while the action has not started; 60,000 by default. It does not limit the run. */
  timeoutMs?: number;
  /** Stops waiting. An action that has started keeps running. */
  signal?: AbortSignal;
}

/** An error response from a node (RFC 9457). */
export interface Problem {
  type: string;
  title: string;
  status: number;
  detail: string;
  code: string;
  requestId: string;
  retryable: boolean;
  outcome: "not-applied" | "unknown";
  revision?: number;
  errors?: { pointer: string; detail: string }[];
  setting?: string;
  data?: Json;
}

export class FlowerError extends Error {
  /**
   * The node's error code, such as `fault:<name>`, or one of:
   * - `unreachable`: no node responded, or a proxy responded instead.
   * - `aborted`, `closed`: cancelled by the signal or by `close()`.
   * - `not-sent`: the arguments or the key are invalid, or the token function threw or hung.
   * - `user-changed`: the token function now returns the token of another user. Create a new client.
   * - `result-not-kept`: the mutation committed, but its response was lost and the result is too
   * large (over 64 KiB) to replay.
   */
  readonly code: string;
  /** Whether the mutation committed. If `unknown`, retry with the same `key`; an action may have had effects. */
  readonly outcome: "not-applied" | "unknown" | "applied";
  /** The node's error response, if any. */
  readonly problem?: Problem;
  /** The mutation's idempotency key. */
  readonly key?: string;
}

export interface Seen {
  /** The revision of this update. */
  revision: number;
  /** The error of an outage that continues, if an optimistic update or its rollback caused this call. */
  error?: FlowerError;
}

export interface WatchOptions {
  /**
   * Called when the query fails, the stream is rejected, or an outage persists. The client keeps
   * retrying. By default, each cause is logged once with `console.error`.
   */
  onError?: (error: FlowerError, seen: Seen) => void;
}

/** The right to process a message. Each claim of a message has a higher token than the last. */
export interface Lease {
  id: string;
  token: number;
}

/** A claimed queue message. */
export interface Message<Body = Json> {
  /** The same for every delivery of the message. */
  id: string;
  key: string | null;
  body: Body;
  /** 1 for the first delivery. */
  attempt: number;
  lease: Lease;
  /** The partition of its queue. An id is unique only within it. */
  partition: string;
  /** When the lease expires unless it is extended, in milliseconds since 1970. */
  expiresAt: number;
}

export interface WorkContext {
  /** Aborts when the lease is lost, or after `timeoutMs`. */
  signal: AbortSignal;
  /**
   * Calls a mutation with `args` and `lease`, in place of the automatic acknowledgement. The
   * mutation must acknowledge or release the message; otherwise it commits and `onError` is called.
   */
  complete<T = Json>(mutation: string, args?: object): Promise<T>;
}

export interface WorkOptions {
  /** How many messages to process at once; 1 by default. */
  concurrency?: number;
  /** The lease duration; the queue's by default. The worker renews it while the handler runs. */
  leaseMs?: number;
  /** A handler's time limit, after which its `signal` aborts and the message is released. None by default. */
  timeoutMs?: number;
  /** Stops claiming messages. Running handlers finish first. */
  signal?: AbortSignal;
  /** Processes the queue of every partition, in turns, instead of this client's alone. */
  allPartitions?: boolean;
  /** Called when a handler or a call fails. Defaults to `console.error`. */
  onError?: (error: unknown, message?: Message<unknown>) => void;
}

/** The bytes of an upload. A stream is sent only once, without retries. */
export type FileBody = Blob | string | ArrayBuffer | ArrayBufferView | ReadableStream<Uint8Array>;

/** The bytes of a transfer so far. An upload starts again from zero when it is retried. */
export interface Progress {
  loaded: number;
  /** Absent if the size is not known. */
  total?: number;
}

export interface TransferOptions {
  /** How long to retry after the first failure; 60,000 by default. It does not limit the transfer. */
  timeoutMs?: number;
  /** Cancels the transfer. */
  signal?: AbortSignal;
  onProgress?: (progress: Progress) => void;
}

export interface UploadOptions extends TransferOptions {
  /** That of a `File` by default. */
  name?: string;
  /** The media type; that of a `Blob` by default. */
  type?: string;
  /** The values of the declaration's own `fields`. */
  fields?: object;
  /** The idempotency key; a new UUIDv7 by default. */
  key?: string;
}

export interface DownloadOptions extends TransferOptions {
  /** The bytes from `start` up to, but not including, `end`. */
  range?: { start?: number; end?: number };
}

export interface FileUrlOptions extends CallOptions {
  /** From a second to seven days. An hour by default, or no limit for a file that anyone may read. */
  expiresInMs?: number;
  /** Makes a browser save the file instead of showing it. */
  download?: boolean;
}

export interface Client {
  /** Highest revision that this client has seen in its partition. */
  readonly revision: number;
  /** The state of this partition's connection. The object is replaced when that changes. */
  readonly connection: Connection;
  /** Calls `listener` whenever `connection` changes. Returns a function that removes it. */
  onConnectionChange(listener: (connection: Connection) => void): () => void;
  /**
   * The client of a partition, with the same URLs and options and its own session. The same name
   * returns the same client until that is closed.
   */
  partition(name: string): Client;
  query<T = Json>(name: string, args?: object, options?: QueryOptions): Promise<T>;
  /** Runs a mutation at most once, retrying with the same idempotency key. */
  mutate<T = Json>(name: string, args?: object, options?: MutateOptions): Promise<T>;
  /** Runs an action. It is never retried once it may have started. */
  action<T = Json>(name: string, args?: object, options?: ActionOptions): Promise<T>;
  /**
   * Calls `onValue` with the result, and again whenever it changes. All queries watched by one
   * client move from revision to revision together. Returns a function that ends it.
   */
  watch<T = Json>(
    name: string,
    args: object,
    onValue: (value: T, seen: Seen) => void,
    options?: WatchOptions,
  ): () => void;
  /**
   * Processes the messages of an exported queue until stopped. A message is acknowledged when
   * the handler returns, and released for a retry when it throws.
   */
  work<Body = Json>(
    queue: string,
    handler: (message: Message<Body>, context: WorkContext) => unknown,
    options?: WorkOptions,
  ): Promise<void>;
  /** Stores a file at most once, retrying with the same idempotency key, and returns its id. */
  upload(kind: string, body: FileBody, options?: UploadOptions): Promise<string>;
  /** Returns a response whose body is the file. Reading the body fails unless it arrives whole. */
  download(kind: string, id: string, options?: DownloadOptions): Promise<Response>;
  /** A URL that reads a file as this caller, without a token: for `<img>`, `<video>` and links. */
  fileUrl(kind: string, id: string, options?: FileUrlOptions): Promise<string>;
  /** Cancels all watches, workers and calls. The client from `connect` also closes those of other partitions. */
  close(): void;
}

type Types<Kind, F> = F extends { readonly "~types"?: infer T }
  ? Extract<T, { kind: Kind; args: any; result: any }>
  : never;
export type Names<App, Kind> = {
  [K in keyof App & string]: [Types<Kind, App[K]>] extends [never] ? never : K;
}[keyof App & string];
export type Args<App, Kind, K extends keyof App> = Types<Kind, App[K]>["args"];
export type Result<App, Kind, K extends keyof App> = Sent<Types<Kind, App[K]>["result"]>;
/** JSON has no undefined. A `Date` keeps its type here but arrives as a string, so return its `getTime()`. */
type Sent<T> = T extends undefined | void ? null : T;
/** Arguments may be left out where none is required. */
type Rest<A, Options> = {} extends A ? [args?: A, options?: Options] : [args: A, options?: Options];

/** A client typed with an application's function names, arguments and results. */
export interface TypedClient<App> extends Omit<Client, "query" | "mutate" | "action" | "watch" | "work" | "partition"> {
  partition(name: string): TypedClient<App>;
  work<K extends Names<App, "queue">>(
    queue: K,
    handler: (message: Message<Args<App, "queue", K>>, context: WorkContext) => unknown,
    options?: WorkOptions,
  ): Promise<void>;
  query<K extends Names<App, "query">>(
    name: K,
    ...rest: Rest<Args<App, "query", K>, QueryOptions>
  ): Promise<Result<App, "query", K>>;
  mutate<K extends Names<App, "mutation">>(
    name: K,
    ...rest: Rest<Args<App, "mutation", K>, MutateOptions<TypedOptimistic<App>>>
  ): Promise<Result<App, "mutation", K>>;
  action<K extends Names<App, "action">>(
    name: K,
    ...rest: Rest<Args<App, "action", K>, ActionOptions>
  ): Promise<Result<App, "action", K>>;
  watch<K extends Names<App, "query">>(
    name: K,
    args: Args<App, "query", K>,
    onValue: (value: Result<App, "query", K>, seen: Seen) => void,
    options?: WatchOptions,
  ): () => void;
}

/** Creates a client for one or more node URLs, such as `http://127.0.0.1:7700`. */
export function connect(url: string | string[], options?: Options): Client;
/**
 * With the application's module as the type argument, the client is typed:
 * `import type * as app from "./app.ts"; const db = connect<typeof app>(url);`
 */
export function connect<App extends object>(
  url: string | string[],
  options?: Options,
): TypedClient<App>;

/**
 * The partition of a tenant id such as `org_Ab12`, as a node with `FLOWER_JWT_ESCAPE_PARTITIONS`
 * derives it from a token. Throws if the name would exceed 63 characters.
 */
export function tenantPartition(id: string): string;

/** A new UUIDv7. */
export function uuidv7(): string;
