// Rate limits. The counters are rows, so all pods share them.

import { t, table } from "@flower/sdk";

/** @import { Tx } from "@flower/sdk" */
/** @import { Limit } from "./index.js" */
/** @import { Store } from "./adapter.js" */

/** Declares the table of counters, and returns its operations for the mutation. */
export function declareCounters() {
  const fields = { key: t.text(), count: t.int(), endsAt: t.time() };
  table("authCounter", fields, { indexes: { byKey: { on: ["key"], unique: true } }, expires: "endsAt" });
  return {
    /**
     * Counts an attempt. Returns the seconds to wait if it is over the limit, and otherwise 0.
     * @type {(tx: Tx, args: Limit & { key: string }) => number}
     */
    attempt(tx, { key, window, max }) {
      const row = tx.authCounter.byKey.range({ key }).first();
      const { count, endsAt } = row && row.endsAt > tx.now ? row : { count: 0, endsAt: tx.now + Math.ceil(window * 1_000) };
      if (count >= max) return Math.ceil((endsAt - tx.now) / 1_000);
      if (row) tx.authCounter.patch(row.id, { count: count + 1, endsAt });
      else tx.authCounter.insert({ key, count: 1, endsAt });
      return 0;
    },
    /** @type {(tx: Tx, args: { key: string }) => void} */
    refund(tx, { key }) {
      const row = tx.authCounter.byKey.range({ key }).first();
      if (row?.count > 0) tx.authCounter.patch(row.id, { count: row.count - 1 });
    },
    /** @type {(tx: Tx, args: { key: string }) => boolean} */
    forgive(tx, { key }) {
      const row = tx.authCounter.byKey.range({ key }).first();
      return row !== null && tx.authCounter.delete(row.id);
    },
  };
}

/**
 * A counter's key. Hashing bounds its size, and keeps addresses and the tokens in paths out of the table.
 * @param {string[]} parts
 */
export async function keyOf(...parts) {
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(JSON.stringify(parts)));
  return btoa(String.fromCharCode(...new Uint8Array(digest, 0, 18)));
}

/**
 * The storage for better-auth's limits by client address. Its default is in memory, which would
 * limit nothing here.
 * @param {Store} store
 */
export const addressLimits = (store) => ({
  /** @type {(key: string, limit: Limit) => Promise<{ allowed: boolean, retryAfter: number | null }>} */
  async consume(key, { window, max }) {
    const wait = await store.write({ op: "attempt", key: await keyOf("address", key), window, max });
    return { allowed: wait === 0, retryAfter: wait || null };
  },
});
