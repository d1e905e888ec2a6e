// The module `@flower/auth`: better-auth as an endpoint of a Flower application. The public types are in index.d.ts.
//
// Every request builds its own better-auth instance, in a heap that no other request sees. That is
// also why the library's stand-in for AsyncLocalStorage, which tracks one request at a time, is safe.

import { getBetterAuthVersion } from "@better-auth/core/context";
import { getAuthTables } from "@better-auth/core/db";
import { endpoint } from "@flower/sdk";
import { betterAuth } from "better-auth/minimal";
import { hookContext, serverApi } from "./api.js";
import { backendExtension, organizationManager } from "./backend.js";
import { credentialExtension } from "./credentials.js";
import { deletionsIn } from "./deletions.js";
import { capitalsExtension, editExtension } from "./edits.js";
import { invitationExtension } from "./invitations.js";
import { keyCreatorExtension, keyExtension } from "./keys.js";
import { declareCounters } from "./limits.js";
import { declareMail } from "./mail.js";
import { memberCopyExtension } from "./member-copy.js";
import { rolesOfPlugin } from "./member-rules.js";
import { activeOrganizationExtension, membershipExtension, seatExtension, teamExtension } from "./members.js";
import { nodeFor, storeFor } from "./node.js";
import { notesIn } from "./notes.js";
import { ADDRESS_HEADER, optionsFor, parseOptions, pluginsOf } from "./options.js";
import { hasRole } from "./organizations.js";
import { declareRevocations } from "./revocations.js";
import { declareSecrets, secretExtension } from "./secrets.js";
import { guestExtension, keepNewSession, sessionExtension } from "./sessions.js";
import { declareStore } from "./store.js";
import { declareTenantAction, tenantExtension } from "./tenants.js";

/** @import { Context } from "@flower/sdk" */
/** @import { Node } from "./node.js" */
/** @import { Origin } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

const MAX_BODY_BYTES = 32_768;
/** The statuses of errors that may pass. */
const TRANSIENT = [429, 502, 503, 504];

// This creates better-auth's property of `globalThis`, which is frozen once the bundle has loaded.
getBetterAuthVersion();

/**
 * The passkey plugin's CBOR decoder compares its input with `SharedArrayBuffer.prototype`, without
 * testing for that global. The runtime has no shared memory, so a class without instances answers it.
 */
function defineSharedArrayBuffer() {
  /** @type {Unchecked} */ (globalThis).SharedArrayBuffer ??= class {
    constructor() {
      throw new TypeError("SharedArrayBuffer is not available in Flower; use ArrayBuffer");
    }
  };
}

/** @type {(status: number, code: string, message: string) => Response} */
const refusal = (status, code, message) => Response.json({ code, message }, { status });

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

/** @type {(options?: import("./index.js").Options) => import("./index.js").Logins} */
export function flowerAuth(given = {}) {
  const options = parseOptions(given);
  if (pluginsOf(options).has("passkey")) defineSharedArrayBuffer();
  const secretsOf = declareSecrets();
  const schema = getAuthTables({ ...options.library, plugins: [...pluginsOf(options).values()] });
  const counters = declareCounters();
  const authMail = declareMail(secretsOf, options);
  const revocations = declareRevocations(options.tokenExpiresIn);
  /** @type {Unchecked} */
  const authTenants = options.tenants && declareTenantAction(options.tenants, (ctx, partition) => storeFor(ctx, store, partition));
  const store = declareStore(schema, (rows) => {
    const notes = notesIn(rows);
    /** @type {Extension[]} */
    const extensions = [{ filter: notes.filter }, secretExtension(notes), credentialExtension(rows, notes), sessionExtension(rows, notes)];
    extensions.push({ writes: { ...counters, mail: (tx, args) => counters.attempt(tx, args) === 0 && Boolean(authMail.schedule(tx, { sealed: args.sealed })) } });
    if (schema.session.fields.activeOrganizationId) extensions.push(activeOrganizationExtension(rows));
    extensions.push(revocations.extension, editExtension(rows, schema, pluginsOf(options)), capitalsExtension(rows, schema, pluginsOf(options)));
    if (rows.has("user", "isAnonymous")) extensions.push(guestExtension(rows));
    const hasTenants = Boolean(options.tenants);
    const organizations = pluginsOf(options).get("organization");
    if (rows.has("apikey", "referenceId")) extensions.push(keyExtension(rows, hasTenants));
    if (hasTenants) extensions.push(membershipExtension(rows, organizations?.options?.organizationLimit), backendExtension(rows));
    if (organizations) extensions.push(seatExtension(rows, rolesOfPlugin(organizations)), invitationExtension(rows, rolesOfPlugin(organizations), hasTenants));
    if (organizations && rows.has("apikey", "referenceId")) extensions.push(keyCreatorExtension(rows, notes, rolesOfPlugin(organizations)));
    if (organizations && rows.has("teamMember")) extensions.push(teamExtension(rows));
    if (options.tenants) extensions.push(tenantExtension(rows, options.tenants, authTenants, deletionsIn(rows, notes, revocations.revoke)));
    if (options.tenants?.members) extensions.push(memberCopyExtension(rows, authTenants));
    return extensions;
  });

  const sessions = store.rows.entities("session");

  /** @type {(ctx: Context, outer?: Origin) => Node} */
  const newNode = (ctx, outer) => nodeFor(ctx, storeFor(ctx, store), { model: schema.session.modelName, tokenField: sessions.field("token") }, outer);

  /** @type {(ctx: Context, node: Node, route: string) => Promise<{ instance: Unchecked, begin(): Promise<void> }>} */
  async function prepare(ctx, node, route) {
    if (!ctx.publicUrl) throw new Error("logins need the cluster's public URL for their links; set spec.endUsers.publicUrl or FLOWER_PUBLIC_URL");
    const secrets = secretsOf(ctx);
    const merged = await optionsFor(options, { ctx: hookContext(ctx, node), route, node, secrets });
    return { instance: betterAuth(merged), begin: () => node.begin(route, merged.secrets?.[0]?.value ?? secrets.secret, Boolean(secrets.versions)) };
  }

  const auth = endpoint({ path: options.path }, async (ctx, request) => {
    const { pathname, search } = new URL(request.url);
    // Like any endpoint, this one also has a path in every partition, where it must not sign anyone in.
    if (ctx.partition !== "_" || !pathname.startsWith(`${options.path}/`)) return refusal(404, "NOT_FOUND", `Logins are at ${options.path}`);
    const body = await request.arrayBuffer();
    if (body.byteLength > MAX_BODY_BYTES) return refusal(413, "BODY_TOO_LARGE", `The request exceeds ${MAX_BODY_BYTES} bytes`);
    const headers = new Headers(request.headers);
    headers.set(ADDRESS_HEADER, ctx.clientAddress ?? "");
    const inner = () => new Request(ctx.publicUrl + pathname + search, { method: request.method, headers, body: body.byteLength > 0 ? body : null });

    const node = newNode(ctx);
    const route = pathname.slice(options.path.length);
    const { instance, begin } = await prepare(ctx, node, route);
    async function respond() {
      if (request.method === "OPTIONS") return new Response(null, { status: 204 });
      await begin();
      return keepNewSession(await instance.handler(inner()).finally(node.settled), route, node);
    }
    const response = await checked(respond, node.failures);
    const origin = headers.get("origin");
    return origin && (await isTrusted(await instance.$context, origin, inner())) ? withCors(response, origin, request) : response;
  });

  return {
    auth,
    authRead: store.authRead,
    authWrite: store.authWrite,
    authMail,
    authTenants,
    authApi: serverApi(newNode, prepare),
    manageOrganization: organizationManager(async (ctx) => {
      if (!options.tenants) throw new TypeError("manageOrganization() needs the option tenants of flowerAuth()");
      const node = newNode(ctx);
      // This tells the node the roles, which `configure` may set.
      await optionsFor(options, { ctx, route: "manageOrganization", node, secrets: secretsOf(ctx) });
      return node;
    }),
    hasRole,
    hasSession: (caller, _args, db) => caller.claims.is_anonymous !== true && sessions.find(db, { id: caller.claims.sid ?? null }).length > 0,
    revokeSessions(tx, userId) {
      const rows = sessions.find(tx, { userId });
      for (const row of rows) sessions.remove(tx, row, {});
      return rows.length;
    },
  };
}
