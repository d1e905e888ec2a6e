// Rate limits. The counters are rows, so all pods share them.

import { t, table } from "@flower/sdk";
import { APIError, createAuthMiddleware } from "better-auth/api";

/** @import { Context, Tx } from "@flower/sdk" */
/** @import { Limit } from "./index.js" */
/** @import { Store } from "./adapter.js" */

/** The field that names the account, for each way to sign in with a password. */
const ACCOUNT_FIELDS = new Map([
  ["/sign-in/email", "email"],
  ["/sign-in/username", "username"],
  ["/sign-in/phone-number", "phoneNumber"],
]);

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

/**
 * Password hashing for one request, with a limit on the wrong passwords for an account. An attempt
 * counts before it is checked, so that concurrent ones cannot exceed the limit.
 * @param {Store & Pick<Context, "hashPassword" | "verifyPassword">} node
 * @param {Limit} limit
 * @param {(data: { password: string, hash: string }) => Promise<boolean>} [ownVerify] The application's own check.
 */
export function limitedPasswords(node, limit, ownVerify) {
  /** @type {string | undefined} */
  let counted;

  /** @param {string} key */
  async function count(key) {
    const wait = await node.write({ op: "attempt", key, window: limit.window, max: limit.max });
    if (wait > 0) {
      const body = { code: "TOO_MANY_ATTEMPTS", message: "Too many wrong passwords. Try again later, or reset your password." };
      throw new APIError("TOO_MANY_REQUESTS", body, { "X-Retry-After": `${wait}` });
    }
    return key;
  }

  /** The same password can be typed as different code points, as in better-auth's own hashing. */
  const normalized = (/** @type {string} */ password) => password.normalize("NFKC");

  return {
    /** A sign-in counts by the name that was typed, so the limit does not reveal whether the account exists. */
    plugin: {
      id: "flower-account-limit",
      hooks: {
        before: [
          {
            matcher: (/** @type {{ path?: string }} */ { path = "" }) => ACCOUNT_FIELDS.has(path),
            handler: createAuthMiddleware(async ({ path, body }) => {
              const field = String(ACCOUNT_FIELDS.get(path));
              if (typeof body?.[field] === "string") counted = await count(await keyOf(field, body[field].toLowerCase()));
            }),
          },
        ],
      },
    },
    hash: (/** @type {string} */ password) => node.hashPassword(normalized(password)),
    /** @param {{ password: string, hash: string }} data */
    async verify({ password, hash }) {
      // Other routes, such as a change of password, count by the stored hash.
      const key = counted ?? (await count(await keyOf("hash", hash)));
      const matches = await (ownVerify ? ownVerify({ password, hash }) : node.verifyPassword(normalized(password), hash));
      if (matches) await node.write({ op: "forgive", key });
      return matches;
    },
    /**
     * Clears an account's counts under all its names.
     * @param {Record<string, unknown>} user
     */
    async unlock(user) {
      for (const field of ACCOUNT_FIELDS.values()) {
        const name = user[field];
        if (typeof name === "string") await node.write({ op: "forgive", key: await keyOf(field, name.toLowerCase()) });
      }
    },
  };
}
