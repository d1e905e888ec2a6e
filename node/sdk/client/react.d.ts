import type { ReactElement, ReactNode } from "react";
import type {
  ActionOptions,
  Args,
  Client,
  Connection,
  FlowerError,
  Json,
  MutateOptions,
  Names,
  Optimistic,
  Result,
  TypedClient,
  TypedOptimistic,
} from "./client.js";
import type { AnyClient, List } from "./pages.js";

export interface QueryState<T> {
  /** Absent while loading, for a skipped query, and while the query is denied or fails. An outage keeps it. */
  data?: T;
  error?: FlowerError;
  loading: boolean;
}

type Empty = Record<never, never>;
/** Arguments may be omitted if none is required. */
type Params<A, Rest extends unknown[] = []> = Empty extends A ? [args?: A, ...Rest] : [args: A, ...Rest];

export interface MutationState<A, T, Updates = Optimistic> {
  /** Runs the mutation. A failure rejects the promise and sets `error`. */
  mutate(...params: Params<A, [options?: MutateOptions<Updates>]>): Promise<T>;
  pending: boolean;
  /** The failure of the latest call. */
  error?: FlowerError;
}

export interface MutationDefaults<A, Updates = Optimistic> {
  /** Returns the optimistic updates of a call that does not pass its own. */
  optimistic?(args: A): Updates;
}

export interface ActionState<A, T> {
  /** Runs the action. A failure rejects the promise and sets `error`. */
  run(...params: Params<A, [options?: ActionOptions]>): Promise<T>;
  pending: boolean;
  /** The failure of the latest call. */
  error?: FlowerError;
}

/** Provides the client to the hooks. Replacing it discards all results. */
export function FlowerProvider(props: { client: AnyClient; children?: ReactNode }): ReactElement;
/** The provider's client. */
export function useClient(): Client;
/** The state of the provider's client: whether it is connected, and how many mutations are pending. */
export function useConnection(): Connection;
/** The live result of a query. `null` arguments skip it. */
export function useQuery<T = Json>(name: string, args?: object | null): QueryState<T>;
/** A live list from a query that accepts `cursor` and `endCursor` and returns `{ rows, cursor }`. */
export function usePaginatedQuery<Row = Json>(name: string, args?: object | null): List<Row>;
/** A mutation and the state of its calls. */
export function useMutation<T = Json>(name: string, defaults?: MutationDefaults<object>): MutationState<object, T>;
/** An action and the state of its calls. */
export function useAction<T = Json>(name: string): ActionState<object, T>;

/** The same hooks with an application's types: `typedHooks<typeof app>()`. */
export function typedHooks<App>(): {
  useClient(): TypedClient<App>;
  useConnection(): Connection;
  useQuery<K extends Names<App, "query">>(
    name: K,
    ...params: Params<Args<App, "query", K> | null>
  ): QueryState<Result<App, "query", K>>;
  usePaginatedQuery<K extends Names<App, "query">>(
    name: K,
    ...params: Params<Omit<Args<App, "query", K>, "cursor" | "endCursor"> | null>
  ): List<Result<App, "query", K> extends { rows: readonly (infer Row)[] } ? Row : never>;
  useMutation<K extends Names<App, "mutation">>(
    name: K,
    defaults?: MutationDefaults<Args<App, "mutation", K>, TypedOptimistic<App>>,
  ): MutationState<Args<App, "mutation", K>, Result<App, "mutation", K>, TypedOptimistic<App>>;
  useAction<K extends Names<App, "action">>(name: K): ActionState<Args<App, "action", K>, Result<App, "action", K>>;
};
