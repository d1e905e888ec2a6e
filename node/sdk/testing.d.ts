import type { Client, Json, TypedClient } from "./client/client.js";

export interface StartOptions {
  /** The `flower` executable; found on `PATH` by default. */
  binary?: string;
  /** Settings for the node, such as `FLOWER_LIMIT_GAS`. The shell's `FLOWER_*` variables are ignored. */
  env?: Record<string, string>;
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
  /** Moves the clock forward, and resolves when all timers and cron runs due by then have run. */
  advance(ms: number): Promise<void>;
  /** Closes the clients, stops the node and deletes its data. */
  stop(): Promise<void>;
}

/** Starts a temporary node and deploys the application with this entry module. */
export function start(entry: string | URL, options?: StartOptions): Promise<TestApp>;
/** The same, with clients typed by the application's module. */
export function start<App extends object>(
  entry: string | URL,
  options?: StartOptions,
): Promise<TestApp<TypedClient<App>>>;
