// Hashes and checks the passwords of one request.

import { APIError, createAuthMiddleware } from "better-auth/api";
import { keyOf } from "./limits.js";

/** @import { Limit } from "./index.js" */
/** @import { Node } from "./node.js" */

/** @typedef {{ password: string, hash: string }} Attempt */

/** The field that names the account, for each way to sign in with a password. */
const ACCOUNT_FIELDS = new Map([
  ["/sign-in/email", "email"],
  ["/sign-in/username", "username"],
  ["/sign-in/phone-number", "phoneNumber"],
]);
/** bcrypt ignores the rest of a password, which may therefore be mistyped. */
const BCRYPT_BYTES = 72;

const isBcrypt = (/** @type {string} */ hash) => hash.startsWith("$2");

/** The same password can be typed as different code points, as in better-auth's own hashing. */
const normalized = (/** @type {string} */ password) => password.normalize("NFKC");

/**
 * Limits the wrong passwords for an account. An attempt counts before it is checked, so that
 * concurrent ones cannot exceed the limit.
 * @param {Node} node
 * @param {Limit} limit
 * @param {{ hash?: unknown, verify?: (attempt: Attempt) => Promise<boolean> }} [own] The application's own functions.
 */
export function passwordsFor(node, limit, own = {}) {
  /** @type {string | undefined} */
  let counted;
  let hasMatched = false;

  /** @param {string} key */
  async function count(key) {
    const wait = await node.write({ op: "attempt", key, window: limit.window, max: limit.max });
    if (wait > 0) {
      const body = { code: "TOO_MANY_ATTEMPTS", message: "Too many wrong passwords. Try again later, or reset your password." };
      throw new APIError("TOO_MANY_REQUESTS", body, { "X-Retry-After": `${wait}` });
    }
    return key;
  }

  /**
   * An attempt that the node could not check was no wrong password.
   * @type {(key?: string) => (error: Error) => Promise<never>}
   */
  const refund = (key) => async (error) => {
    if (key && error.name === "CallError") await node.write({ op: "refund", key });
    throw error;
  };

  /** @type {(attempt: Attempt) => Promise<boolean>} */
  const matches = async ({ password, hash }) => (own.verify ? own.verify({ password, hash }) : node.verifyPassword(isBcrypt(hash) ? password : normalized(password), hash));

  /**
   * Replaces a hash that another service has made.
   * @param {Attempt} attempt
   */
  async function upgrade({ password, hash }) {
    if (own.hash || own.verify || hash.startsWith("$argon2id$")) return;
    if (isBcrypt(hash) && new TextEncoder().encode(password).length > BCRYPT_BYTES) return;
    const account = node.idOfRecordWith(hash);
    if (account) await node.write({ op: "rehash", account, from: hash, to: await node.hashPassword(normalized(password)) });
  }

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
    /** Checks a password without counting it. The result must not reach the client. */
    matches,
    hasMatched: () => hasMatched,
    hash: (/** @type {string} */ password) => node.hashPassword(normalized(password)).catch(refund(counted)),
    /** @param {Attempt} attempt */
    async verify(attempt) {
      // Other routes, such as a change of password, count by the stored hash.
      const key = counted ?? (await count(await keyOf("hash", attempt.hash)));
      if (!(await matches(attempt).catch(refund(key)))) return false;
      hasMatched = true;
      await node.write({ op: "forgive", key });
      await upgrade(attempt);
      return true;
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
