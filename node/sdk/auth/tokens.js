// Exchanges a session for a short-lived JWT, which the node verifies like that of any provider.

import { APIError, createAuthEndpoint, sensitiveSessionMiddleware } from "better-auth/api";
import { rolesOf } from "./organizations.js";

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
