// The module `@flower/auth`: better-auth as an endpoint of a Flower application. The public types are in index.d.ts.
//
// Every request builds its own better-auth instance, in a heap that no other request sees. That is
// also why the library's stand-in for AsyncLocalStorage, which tracks one request at a time, is safe.

import { getBetterAuthVersion } from "@better-auth/core/context";
import { getAuthTables } from "@better-auth/core/db";
import { endpoint, secret } from "@flower/sdk";
import { betterAuth } from "better-auth/minimal";
import { declareCounters } from "./limits.js";
import { declareMail } from "./mail.js";
import { ADDRESS_HEADER, optionsFor, parseOptions } from "./options.js";
import { declareStore } from "./store.js";
import { fieldName } from "./tables.js";
import { isDevKey, parseKey } from "./tokens.js";
import { find } from "./where.js";

/** @import { Context } from "@flower/sdk" */
/** @import { Unchecked } from "./where.js" */

const MAX_BODY_BYTES = 32_768;
const MIN_SECRET_LENGTH = 32;
/** The statuses of errors that may pass. */
const TRANSIENT = [429, 502, 503, 504];

// This creates better-auth's property of `globalThis`, which is frozen once the bundle has loaded.
getBetterAuthVersion();

/** @type {(status: number, code: string, message: string) => Response} */
const refusal = (status, code, message) => Response.json({ code, message }, { status });

/**
 * The node's services for one request. better-auth catches some of their errors, and would then report a
 * user as signed out, a session as deleted or a mail as sent, so `failures` keeps them.
 * @param {Context} ctx
 * @param {ReturnType<typeof declareStore>} store
 */
function nodeFor(ctx, { authRead, authWrite }) {
  /** @type {Unchecked[]} */
  const failures = [];
  /** @type {<T>(call: Promise<T>) => Promise<T>} */
  const watched = (call) =>
    call.catch((error) => {
      if (error.name === "CallError") failures.push(error);
      throw error;
    });
  return {
    failures,
    read: (/** @type {object} */ args) => watched(ctx.query(authRead, args)),
    write: (/** @type {object} */ args) => watched(ctx.mutation(authWrite, args)),
    /** @type {Context["hashPassword"]} */
    hashPassword: (password) => watched(ctx.hashPassword(password)),
    /** @type {Context["verifyPassword"]} */
    verifyPassword: (password, hash) => watched(ctx.verifyPassword(password, hash)),
  };
}

/**
 * Runs better-auth's handler, and corrects its response if the node has failed it.
 * @type {(respond: () => Promise<Response>, failures: Unchecked[]) => Promise<Response>}
 */
async function checked(respond, failures) {
  const isTransient = () => failures.some(({ status }) => TRANSIENT.includes(status));
  try {
    const response = await respond();
    if (failures.length > 0 && (isTransient() || response.status < 400 || response.status === 401)) throw failures[0];
    return response;
  } catch (error) {
    if (!isTransient()) throw error;
    console.warn(String(error));
    return refusal(503, "UNAVAILABLE", "The service is busy or unavailable. Try again shortly.");
  }
}

/** The tasks that a request does not await. An endpoint ends with its response, so they must settle first. */
function backgroundTasks() {
  /** @type {Promise<unknown>[]} */
  const tasks = [];
  return {
    /** @type {<T>(task: Promise<T>) => Promise<T>} */
    waitUntil(task) {
      tasks.push(task.catch((error) => console.warn(`a mail or background task failed: ${error}`)));
      return task;
    },
    async settled() {
      while (tasks.length > 0) await tasks.shift();
    },
  };
}

/**
 * The shared context has asked a `trustedOrigins` function only without a request.
 * @type {(context: Unchecked, origin: string, request: Request) => Promise<boolean>}
 */
async function isTrusted(context, origin, request) {
  if (context.isTrustedOrigin(origin)) return true;
  const { trustedOrigins } = context.options;
  if (typeof trustedOrigins !== "function") return false;
  return context.isTrustedOrigin.call({ trustedOrigins: (await trustedOrigins(request)).filter(Boolean) }, origin);
}

/** @type {(response: Response, origin: string, request: Request) => Response} */
function withCors(response, origin, request) {
  const { headers } = response;
  headers.set("access-control-allow-origin", origin);
  headers.set("access-control-allow-credentials", "true");
  headers.append("access-control-expose-headers", "x-retry-after");
  headers.append("vary", "origin");
  if (request.method === "OPTIONS") headers.set("access-control-allow-headers", request.headers.get("access-control-request-headers") ?? "");
  return response;
}

/** @type {typeof import("./index.js").flowerAuth} */
export function flowerAuth(given = {}) {
  const options = parseOptions(given);
  const [authSecret, signingKey] = [secret("BETTER_AUTH_SECRET"), secret("BETTER_AUTH_SIGNING_KEY")];

  /** @param {Context} ctx */
  function settings(ctx) {
    const [secret, key] = [authSecret.get(ctx).trim(), parseKey(signingKey.get(ctx))];
    if (secret.length < MIN_SECRET_LENGTH) throw new Error(`BETTER_AUTH_SECRET needs ${MIN_SECRET_LENGTH} random characters or more`);
    return { secret, key, isDev: isDevKey(key) };
  }

  const schema = getAuthTables(options.library);
  const counters = declareCounters();
  const authMail = declareMail(settings, options.sendMail);
  const store = declareStore(schema, {
    ...counters,
    mail: (tx, args) => counters.attempt(tx, args) === 0 && Boolean(authMail.schedule(tx, { sealed: args.sealed })),
  });

  const auth = endpoint({ path: options.path }, async (ctx, request) => {
    const { pathname, search } = new URL(request.url);
    // Like any endpoint, this one also has a path in every partition, where it must not sign anyone in.
    if (ctx.partition !== "_" || !pathname.startsWith(`${options.path}/`)) return refusal(404, "NOT_FOUND", `Logins are at ${options.path}`);
    if (!ctx.publicUrl) throw new Error("logins need the cluster's public URL for their links; set spec.endUsers.publicUrl or FLOWER_PUBLIC_URL");
    const body = await request.arrayBuffer();
    if (body.byteLength > MAX_BODY_BYTES) return refusal(413, "BODY_TOO_LARGE", `The request exceeds ${MAX_BODY_BYTES} bytes`);
    const headers = new Headers(request.headers);
    headers.set(ADDRESS_HEADER, ctx.clientAddress ?? "");
    const inner = () => new Request(ctx.publicUrl + pathname + search, { method: request.method, headers, body: body.byteLength > 0 ? body : null });

    const node = nodeFor(ctx, store);
    const { waitUntil, settled } = backgroundTasks();
    const instance = betterAuth(await optionsFor(options, { ctx, route: pathname.slice(options.path.length), node, waitUntil, ...settings(ctx) }));
    const respond = async () => (request.method === "OPTIONS" ? new Response(null, { status: 204 }) : instance.handler(inner()).finally(settled));
    const response = await checked(respond, node.failures);
    const origin = headers.get("origin");
    return origin && (await isTrusted(await instance.$context, origin, inner())) ? withCors(response, origin, request) : response;
  });

  const sessions = store.modelOf(schema.session.modelName);
  return {
    auth,
    authRead: store.authRead,
    authWrite: store.authWrite,
    authMail,
    hasSession: (caller, _args, db) => find(db, sessions, { where: [{ field: "id", value: caller.claims.sid ?? null }] }).length > 0,
    revokeSessions(tx, userId) {
      const rows = find(tx, sessions, { where: [{ field: fieldName(schema, "session", "userId"), value: userId }] });
      for (const row of rows) store.remove(tx, sessions, row);
      return rows.length;
    },
  };
}
