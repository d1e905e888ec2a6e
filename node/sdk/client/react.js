// React hooks. Their types and documentation are in react.d.ts.

import {
  createContext,
  createElement,
  useCallback,
  useContext,
  useEffect,
  useInsertionEffect,
  useRef,
  useState,
  useSyncExternalStore,
} from "react";
import { isTemporary, watchPages } from "./pages.js";

/** @import { ActionOptions, Client, FlowerError, MutateOptions, Optimistic, Seen } from "./client.js" */
/** @import { List } from "./pages.js" */
/** @import { QueryState } from "./react.js" */

const Context = createContext(/** @type {Client | null} */ (null));

/** @param {{ client: Client, children?: import("react").ReactNode }} props */
export function FlowerProvider({ client, children }) {
  return createElement(Context.Provider, { value: client }, children);
}

export function useClient() {
  const client = useContext(Context);
  if (!client) throw new Error("no Flower client; wrap the application in <FlowerProvider client={connect(url)}>");
  return client;
}

/**
 * The latest state of a subscription. It is never that of another client or other arguments.
 * @template State
 * @param {(client: Client, name: string, args: object, onChange: (state: State) => void) => () => void} subscribe
 * @param {string} name
 * @param {object | null} args
 */
function useSubscription(subscribe, name, args) {
  const client = useClient();
  const key = JSON.stringify([name, args]);
  const [latest, setLatest] = useState(/** @type {{ client: Client, key: string, state: State } | null} */ (null));
  // biome-ignore lint/correctness/useExhaustiveDependencies: `key` compares the name and arguments by value.
  useEffect(() => {
    if (args === null) return;
    const stop = subscribe(client, name, args, (state) => setLatest({ client, key, state }));
    return () => {
      stop();
      setLatest(null);
    };
  }, [subscribe, client, key]);
  return latest?.client === client && latest.key === key ? latest.state : undefined;
}

/** @type {(client: Client, name: string, args: object, onChange: (state: QueryState<unknown>) => void) => () => void} */
const watchQuery = (client, name, args, onChange) => {
  /** @type {{ data?: unknown }} */
  let last = {};
  /** @type {(data: unknown, seen?: Seen) => void} */
  const onValue = (data, seen) => {
    last = { data };
    onChange({ data, ...(seen?.error && { error: seen.error }), loading: false });
  };
  /** @param {FlowerError} error */
  const onError = (error) => {
    if (!isTemporary(error)) last = {};
    onChange({ ...last, error, loading: false });
  };
  return client.watch(name, args, onValue, { onError });
};

/** @type {(name: string, args?: object | null) => QueryState<unknown>} */
export function useQuery(name, args = {}) {
  return useSubscription(watchQuery, name, args) ?? { loading: args !== null };
}

const EMPTY = Object.freeze({ rows: [], hasMore: false, loadMore() {} });

/** @type {(name: string, args?: object | null) => List<unknown>} */
export function usePaginatedQuery(name, args = {}) {
  return useSubscription(watchPages, name, args) ?? { ...EMPTY, loading: args !== null };
}

/** The state of a hook's calls. `track` adds a call. */
function useCalls() {
  const [running, setRunning] = useState(0);
  const [error, setError] = useState(/** @type {FlowerError | undefined} */ (undefined));
  const track = useCallback((/** @type {Promise<unknown>} */ result) => {
    setRunning((count) => count + 1);
    setError(undefined);
    // This also marks the rejection as handled, for callers that only render `error`.
    result.catch(setError).finally(() => setRunning((count) => count - 1));
    return result;
  }, []);
  return { track, pending: running > 0, error };
}

/**
 * @param {string} name
 * @param {{ optimistic?: (args: object) => Optimistic }} [defaults]
 */
export function useMutation(name, defaults) {
  const client = useClient();
  const { track, pending, error } = useCalls();
  // Keeps `mutate` stable although the function is new in every render.
  const latest = useRef(defaults?.optimistic);
  useInsertionEffect(() => {
    latest.current = defaults?.optimistic;
  });
  /** @type {(args?: object, options?: MutateOptions) => Promise<unknown>} */
  const mutate = useCallback(
    (args, options) => {
      const optimistic = options?.optimistic ?? latest.current?.(args ?? {});
      return track(client.mutate(name, args, optimistic ? { ...options, optimistic } : options));
    },
    [client, name, track],
  );
  return { mutate, pending, error };
}

/** @param {string} name */
export function useAction(name) {
  const client = useClient();
  const { track, pending, error } = useCalls();
  /** @type {(args?: object, options?: ActionOptions) => Promise<unknown>} */
  const run = useCallback((args, options) => track(client.action(name, args, options)), [client, name, track]);
  return { run, pending, error };
}

export function useConnection() {
  const client = useClient();
  const subscribe = useCallback((/** @type {() => void} */ listener) => client.onConnectionChange(listener), [client]);
  const read = () => client.connection;
  return useSyncExternalStore(subscribe, read, read);
}

export function typedHooks() {
  return { useClient, useConnection, useQuery, usePaginatedQuery, useMutation, useAction };
}
