import type { Client, Json, TypedClient } from "./client/client.js";

/** Answers a `fetch` of the application. That fails if this throws or returns nothing. */
export type FetchMock = (request: Request) => Response | undefined | Promise<Response | undefined>;

/** The values of variables and secrets by name. `undefined` removes one. */
export type Variables = Record<string, string | undefined>;

export interface StartOptions {
  /** The `flower` executable; found on `PATH` by default. */
  binary?: string;
  /** Settings for the node, such as `FLOWER_LIMIT_GAS`. The shell's `FLOWER_*` variables are ignored. */
  env?: Record<string, string>;
  /** The application's variables and secrets. Its `.env` file is not read. */
  variables?: Variables;
  /** Receives every `fetch` of the application. Without it, they all fail. */
  fetch?: FetchMock;
  /** The time at which the application's clock starts; the real time by default. */
  now?: number | Date;
}

/** The claims of an end user's token. */
export interface Claims {
  sub: string;
  [claim: string]: Json;
}

/** An application on a temporary node. */
export interface TestApp<C = Client> {
  /** A client with the access of a backend. */
  readonly client: C;
  readonly url: string;
  readonly adminUrl: string;
  /** The application's clock, in milliseconds since 1970. Only `advance` moves it. */
  readonly now: number;
  /** A client for an end user. Its token is renewed when the clock moves. */
  as(claims: Claims): C;
  /** A token for an end user, such as for the `Authorization` header of an endpoint. */
  token(claims: Claims): Promise<string>;
  /** Creates a partition unless it exists, and returns its backend client. */
  createPartition(name: string): Promise<C>;
  /** Requests an endpoint. `path` starts with its name, as in `hooks/github?id=1`, or with a slash if it is mounted. Redirects are not followed. */
  endpoint(path: string, request?: RequestInit & { partition?: string }): Promise<Response>;
  /** Replaces the `fetch` option. */
  mockFetch(handler: FetchMock | undefined): void;
  /** Changes these variables and secrets for the actions that start from now on. */
  setVariables(variables: Variables): void;
  /** Moves the clock forward, and resolves when all timers, cron runs and scheduled actions due by then have run. */
  advance(ms: number): Promise<void>;
  /** Deploys another version, and resolves when it is active and its migrations have finished. It rejects if either fails. */
  deploy(entry: string | URL): Promise<void>;
  /** Closes the clients, stops the node and deletes its data. */
  stop(): Promise<void>;
}

/** Starts a temporary node and deploys the application with this entry module. */
export function start(entry: string | URL, options?: StartOptions): Promise<TestApp>;
/** With the application's module as the type argument, the clients are typed. */
export function start<App extends object>(
  entry: string | URL,
  options?: StartOptions,
): Promise<TestApp<TypedClient<App>>>;
