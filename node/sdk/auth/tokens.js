// Exchanges a session for a short-lived JWT, which the node verifies like that of any provider.

import { createAuthEndpoint, sensitiveSessionMiddleware } from "better-auth/api";

/** @import { Context } from "@flower/sdk" */
/** @import { FlowerOptions } from "./index.js" */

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
const base64url = (bytes) => /** @type {import("./where.js").Unchecked} */ (bytes).toBase64({ alphabet: "base64url", omitPadding: true });

/** @type {(key: SigningKey, claims: object) => Promise<string>} */
async function sign(key, claims) {
  const utf8 = new TextEncoder();
  const message = [{ alg: "HS256", kid: key.kid }, claims].map((part) => base64url(utf8.encode(JSON.stringify(part)))).join(".");
  const secret = await crypto.subtle.importKey("jwk", { kty: key.kty, k: key.k }, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return `${message}.${base64url(new Uint8Array(await crypto.subtle.sign("HMAC", secret, utf8.encode(message))))}`;
}

/**
 * A plugin that serves `GET /token`.
 * @param {Context} ctx
 * @param {SigningKey} key
 * @param {Pick<FlowerOptions, "claims"> & { tokenExpiresIn: number }} options
 */
export const tokenPlugin = (ctx, key, { claims, tokenExpiresIn }) => ({
  id: "flower-token",
  endpoints: {
    // This middleware reads the session's row even if there is a cookie cache.
    flowerToken: createAuthEndpoint("/token", { method: "GET", use: [sensitiveSessionMiddleware] }, async (call) => {
      const { user, session } = call.context.session;
      const [name, iat] = [isDevKey(key) ? DEV : NAME, Math.floor(Date.now() / 1_000)];
      const exp = Math.min(iat + tokenExpiresIn, Math.ceil(session.expiresAt.getTime() / 1_000));
      const profile = { name: user.name.slice(0, MAX_NAME_LENGTH).toWellFormed(), email: user.email, email_verified: user.emailVerified };
      const own = await claims?.(ctx, { user, session });
      const token = await sign(key, { ...profile, ...own, iss: name, aud: name, sub: user.id, sid: session.id, iat, exp });
      const probe = new Request(call.context.baseURL, { headers: { authorization: `Bearer ${token}` } });
      if (!(await ctx.authenticate(probe, { anyPartition: true }))) {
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
