// The node's services for one request.

import { APIError, createAuthMiddleware } from "better-auth/api";
import { keyOf } from "./limits.js";

/** @import { Context, Declared } from "@flower/sdk" */
/** @import { Store } from "./adapter.js" */
/** @import { Origin } from "./rows.js" */
/** @import { Unchecked } from "./where.js" */

/** @typedef {ReturnType<typeof nodeFor>} Node */

/** The routes that create no session or link, and change no credentials. */
const READING = ["/token", "/get-session"];

/**
 * A job would take all its writes for one, so each gets a key. A retry therefore writes again.
 * @type {(ctx: Context, functions: { authRead: Declared<"query">, authWrite: Declared<"mutation"> }, partition?: string) => Store}
 */
export const storeFor = (ctx, { authRead, authWrite }, partition = "_") => ({
  read: (args) => ctx.query(authRead, args, { partition }),
  write: (args) => ctx.mutation(authWrite, args, ctx.job ? { partition, key: crypto.randomUUID() } : { partition }),
});

/** @type {(data: Unchecked, value: string) => string | undefined} */
function idOfRecordWith(data, value) {
  const values = typeof data === "object" && data !== null ? Object.values(data) : [];
  return values.includes(value) ? data.id : values.map((nested) => idOfRecordWith(nested, value)).find(Boolean);
}

/**
 * better-auth catches some of the node's errors, and would then report a user as signed out, a session
 * as deleted or a mail as sent, so `failures` keeps them.
 * @param {Context} ctx
 * @param {Store} store
 * @param {{ model: string, tokenField: string }} sessions
 * @param {Origin} [outer] The request whose hook makes this one. Neither counts as racing with the other.
 */
export function nodeFor(ctx, store, sessions, outer) {
  /** @type {Origin & { sessions: string[] }} */
  const origin = { id: outer?.id ?? crypto.randomUUID(), sessions: outer?.sessions ?? [] };
  /** @type {Unchecked[]} */
  const failures = [];
  /** @type {Promise<unknown>[]} */
  const tasks = [];
  /** @type {unknown[]} */
  const results = [];

  /** @type {<T>(call: Promise<T>) => Promise<T>} */
  const watched = (call) =>
    call.catch((error) => {
      if (error.name === "CallError") failures.push(error);
      if (error.code === "refused") throw new APIError(error.data.status, { code: error.data.code, message: error.message });
      const isSlugTaken = error.code === "conflict" && origin.path === "/organization/create";
      throw isSlugTaken ? new APIError("BAD_REQUEST", { code: "ORGANIZATION_ALREADY_EXISTS", message: "Organization already exists" }) : error;
    });

  const noteRoute = createAuthMiddleware(async ({ path, body }) => {
    origin.path = path;
    if (typeof body?.email === "string") origin.email = body.email.toLowerCase().toWellFormed();
  });

  return {
    origin,
    failures,
    plugin: { id: "flower-origin", hooks: { before: [{ matcher: (/** @type {Unchecked} */ { path }) => !READING.includes(path), handler: noteRoute }] } },
    /** @type {(route: string, secret: string, isRotated: boolean) => Promise<void>} */
    async begin(route, secret, isRotated) {
      Object.assign(origin, { secret: await keyOf("secret", secret), isRotated });
      if (!READING.includes(route)) origin.since = await watched(store.read({ op: "position" }));
    },
    /** @param {Unchecked} args */
    async read(args) {
      const [{ field, value }] = args.model === sessions.model && args.where.length > 0 ? args.where : [{}];
      // The first session that a request looks up is its caller's.
      if (field === sessions.tokenField && typeof value === "string") origin.token ??= value;
      const result = await watched(store.read({ ...args, origin: { secret: origin.secret, isRotated: origin.isRotated, roles: origin.roles } }));
      results.push(result);
      return result;
    },
    /** @param {Unchecked} args */
    write(args) {
      if (args.op === "create" && args.model === sessions.model) origin.sessions.push(args.data.id);
      return watched(store.write(JSON.parse(JSON.stringify({ ...args, origin: { ...origin, ...args.origin } }))));
    },
    /** Among the records that the request has read, the id of the one with this value. */
    idOfRecordWith: (/** @type {string} */ value) => idOfRecordWith(results, value),
    /** @type {Context["hashPassword"]} */
    hashPassword: (password) => watched(ctx.hashPassword(password)),
    /** @type {Context["verifyPassword"]} */
    verifyPassword: (password, hash) => watched(ctx.verifyPassword(password, hash)),
    /**
     * Notes a task that the request does not await. An endpoint ends with its response, so it must settle first.
     * @type {<T>(task: Promise<T>) => Promise<T>}
     */
    waitUntil(task) {
      tasks.push(task.catch((error) => console.warn(`a mail or background task failed: ${error}`)));
      return task;
    },
    async settled() {
      while (tasks.length > 0) await tasks.shift();
    },
  };
}
