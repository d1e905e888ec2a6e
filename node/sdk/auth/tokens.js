// Exchanges a session for a short-lived JWT, which the node verifies like that of any provider.
// Also keeps users from setting the additional fields that its claims may come from.

import { APIError, createAuthEndpoint, createAuthMiddleware, sensitiveSessionMiddleware } from "better-auth/api";
import { rolesOf } from "./organizations.js";

/** @import { DBFieldAttribute } from "@better-auth/core/db" */
/** @import { BetterAuthOptions, BetterAuthPlugin } from "better-auth" */
/** @import { Context } from "@flower/sdk" */
/** @import { Store } from "./adapter.js" */
/** @import { Unchecked } from "./where.js" */

/** @typedef {{ kty: string, k: string, kid?: string }} SigningKey */

/** The issuer and the audience. */
const NAME = "flower-auth";
/** The id of the key that `flower dev` supplies, and the issuer and audience of its test tokens. */
const DEV = "flower-dev";
/** 32 bytes in base64url. */
const KEY_PATTERN = /^[\w-]{43,}$/;
const MAX_NAME_LENGTH = 200;

/** @type {(text: string) => SigningKey} */
export function parseKey(text) {
  try {
    const key = JSON.parse(text);
    if (key.kty === "oct" && KEY_PATTERN.test(key.k)) return key;
  } catch {
    // The parser's error would quote the secret.
  }
  throw new Error('BETTER_AUTH_SIGNING_KEY must be a JWK of at least 32 bytes: {"kty": "oct", "k": "BASE64URL"}');
}

/** @param {SigningKey} key */
export const isDevKey = (key) => key.kid === DEV;

/** @param {Uint8Array} bytes */
const base64url = (bytes) => /** @type {Unchecked} */ (bytes).toBase64({ alphabet: "base64url", omitPadding: true });

/** @type {(key: SigningKey, claims: object) => Promise<string>} */
async function sign(key, claims) {
  const utf8 = new TextEncoder();
  const message = [{ alg: "HS256", kid: key.kid }, claims].map((part) => base64url(utf8.encode(JSON.stringify(part)))).join(".");
  const secret = await crypto.subtle.importKey("jwk", { kty: key.kty, k: key.k }, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return `${message}.${base64url(new Uint8Array(await crypto.subtle.sign("HMAC", secret, utf8.encode(message))))}`;
}

/**
 * Reads the user's last revocation, and then the login again. Whatever changes after that revokes the token.
 * @type {(store: Store, context: Unchecked) => Promise<Unchecked>}
 */
async function revocableLogin(store, { session: { session }, internalAdapter }) {
  const lastRevocation = await store.read({ op: "lastRevocation", user: session.userId });
  const login = await internalAdapter.findSession(session.token);
  // A ban deletes the sessions in a later step.
  const isBanned = login?.user.banned && !(login.user.banExpires && login.user.banExpires < new Date());
  if (!login || isBanned) throw new APIError("UNAUTHORIZED", { code: "UNAUTHORIZED", message: "Unauthorized" });
  return { ...login, lastRevocation };
}

/** @type {(ctx: Context, token: string) => Promise<boolean>} */
async function isAccepted(ctx, token) {
  const probe = new Request(String(ctx.publicUrl), { headers: { authorization: `Bearer ${token}` } });
  return (await ctx.authenticate(probe, { anyPartition: true })) !== null;
}

/**
 * A plugin that serves `GET /token`.
 * @param {Context} ctx
 * @param {Store} store
 * @param {SigningKey} key
 * @param {ReturnType<typeof import("./options.js").parseOptions>} options
 */
export const tokenPlugin = (ctx, store, key, { claims, tokenExpiresIn, tenants }) => ({
  id: "flower-token",
  endpoints: {
    flowerToken: createAuthEndpoint("/token", { method: "GET", use: [sensitiveSessionMiddleware] }, async (call) => {
      const { user, session, lastRevocation } = await revocableLogin(store, call.context);
      const roles = tenants && (await rolesOf(store, session));
      const name = isDevKey(key) ? DEV : NAME;
      const iat = Math.floor(Date.now() / 1_000);
      const exp = Math.min(iat + tokenExpiresIn, Math.ceil(session.expiresAt.getTime() / 1_000));
      const profile = { name: user.name.slice(0, MAX_NAME_LENGTH).toWellFormed(), email: user.email, email_verified: user.emailVerified };
      /** @type {Unchecked} */
      const own = await claims?.(ctx, { user, session });
      const memberships = roles && { partition: [own?.partition ?? [], Object.keys(roles)].flat(), tenant_roles: roles };
      // The node refuses a guest wherever a function allows "users". `flower check` looks for this name in a bundle.
      const guest = { is_anonymous: user.isAnonymous || own?.is_anonymous === true ? true : undefined };
      const all = { ...profile, ...own, ...memberships, ...guest, iss: name, aud: name, sub: user.id, sid: session.id, iat, exp };
      const token = await sign(key, { ...all, flower_revocation: lastRevocation });
      // A token that has been revoked already, or is a guest's, is no sign of a wrong setting.
      if (!(await isAccepted(ctx, token)) && !(await isAccepted(ctx, await sign(key, { ...all, is_anonymous: undefined })))) {
        throw new Error(
          `the node rejects its own login token. In spec.endUsers.jwt, set issuer and audience to ${NAME}, and keysSecretName ` +
            "to a Secret with BETTER_AUTH_SIGNING_KEY in its keys. The token must fit 16 KiB, and its partition claim must be text or a list",
        );
      }
      call.setHeader("cache-control", "no-store");
      return call.json({ token, expiresIn: exp - iat });
    }),
  },
});

/** An application may declare these again, but users always set them. */
const PROFILE = ["name", "email", "image"];
/** The organization plugin's routes that take additional fields, with their model and the part of the body that has them. */
const ORGANIZATION_ROUTES = [
  { path: "/organization/create", model: "organization" },
  { path: "/organization/update", model: "organization", part: "data" },
  { path: "/organization/invite-member", model: "invitation" },
  { path: "/organization/create-team", model: "team" },
  { path: "/organization/update-team", model: "team", part: "data" },
  { path: "/organization/create-role", model: "organizationRole", part: "additionalFields" },
  { path: "/organization/update-role", model: "organizationRole", part: "data" },
];

/**
 * The additional fields of a model that do not say whether users may set them.
 * @type {(model?: { additionalFields?: Record<string, DBFieldAttribute> }) => [string, DBFieldAttribute][]}
 */
export const guardedFields = (model) => Object.entries(model?.additionalFields ?? {}).filter(([name, { input }]) => typeof input !== "boolean" && !PROFILE.includes(name));

/** @type {(model: string, name: string) => APIError} */
const notAllowed = (model, name) =>
  new APIError("BAD_REQUEST", { code: "FIELD_NOT_ALLOWED", message: `Users cannot set the field '${name}'. To let them, write input: true in the ${model}'s additionalFields.${name}` });

/**
 * The plugin and the options that refuse an additional field without `input: true`, for one request.
 * better-auth's own `input: false` would also shut out providers' profiles, hooks and the server API.
 * A router's middleware sees only requests from users, and their bodies before any hook has changed them.
 * @param {BetterAuthOptions} options The application's.
 * @param {Unchecked} organizationPlugin
 */
export function inputGuard(options, organizationPlugin) {
  /** @type {string[]} */
  let sent = [];
  const noteBody = createAuthMiddleware(async ({ body }) => {
    sent = Object.keys(body ?? {});
  });

  /**
   * Every route that takes fields of a user or a session runs their validators, also a route of an unknown plugin.
   * @param {"user" | "session"} model
   */
  function withValidators(model) {
    const fields = guardedFields(options[model]).map(([name, { validator, transform }]) => {
      const validate = (/** @type {Unchecked} */ value) => {
        if (sent.includes(name)) throw notAllowed(model, name);
        return validator?.input?.["~standard"].validate(value) ?? { value: transform?.input ? transform.input(value) : value };
      };
      return [name, { validator: { input: { "~standard": { validate } } } }];
    });
    return fields.length > 0 ? { additionalFields: Object.fromEntries(fields) } : undefined;
  }

  // These routes run no validators.
  const organizationChecks = ORGANIZATION_ROUTES.flatMap(({ path, model, part }) =>
    guardedFields(organizationPlugin?.options?.schema?.[model]).map(([name]) => ({
      path,
      middleware: createAuthMiddleware(async ({ body }) => {
        if (Object.hasOwn(Object(part ? body?.[part] : body), name)) throw notAllowed(model, name);
      }),
    })),
  );

  return {
    /** @type {BetterAuthPlugin} */
    plugin: { id: "flower-input", middlewares: [{ path: "/**", middleware: noteBody }, ...organizationChecks] },
    options: { user: withValidators("user"), session: withValidators("session") },
  };
}
