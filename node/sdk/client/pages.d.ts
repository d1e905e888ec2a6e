import type { Client, FlowerError, Json } from "./client.js";

/** A typed or untyped client. */
export type AnyClient = Pick<Client, "close" | "revision">;

/** The loaded part of a live list. */
export interface List<Row> {
  /** The rows of all loaded pages, at one revision. */
  rows: readonly Row[];
  /** Whether a page is still being fetched. */
  loading: boolean;
  hasMore: boolean;
  /** While a page fails, `rows` is empty. */
  error?: FlowerError;
  /** Appends a page. Does nothing while loading or at the end. */
  loadMore(): void;
}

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
