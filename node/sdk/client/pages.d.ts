import type { Client, FlowerError, Json } from "./client.js";

/** A typed or untyped client. */
export type AnyClient = Pick<Client, "close" | "revision">;

/** The loaded part of a live list. */
export interface List<Row> {
  /** The rows of all loaded pages, at one revision. */
  rows: readonly Row[];
  /** Whether a page is still being fetched, or the list is loading its rows again after an invalid cursor. */
  loading: boolean;
  hasMore: boolean;
  /** During an outage, `rows` keeps its last value. While a page is denied or fails, it is empty. */
  error?: FlowerError;
  /** Appends a page. Does nothing while loading or at the end. */
  loadMore(): void;
}

/** Whether an error comes from an outage, as opposed to a denial or a failure of the query. */
export function isTemporary(error: FlowerError): boolean;

/**
 * Watches a query that accepts `cursor` and `endCursor` and returns `{ rows, cursor }`.
 * Returns a function that stops the watch.
 */
export function watchPages<Row = Json>(
  client: AnyClient,
  name: string,
  args: object,
  onChange: (list: List<Row>) => void,
): () => void;
