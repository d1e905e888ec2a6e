// better-auth's links for verifying an address are signed tokens, which nothing can end. This gives
// each a note in the store (see credentials.js), and a repeated sign-up a link with its own password.

import { APIError, createAuthMiddleware } from "better-auth/api";
import { signJWT, verifyJWT } from "better-auth/crypto";
import { parseUserInput } from "better-auth/db";
import { guardedFields } from "./inputs.js";

/** @import { BetterAuthOptions, BetterAuthPlugin } from "better-auth" */
/** @import { Store } from "./adapter.js" */
/** @import { Unchecked } from "./where.js" */

const SIGN_UP = "/sign-up/email";
const DEFAULT_LIFETIME = 3_600;

/**
 * The fields of a user that a sign-up sets. Those that it omits are cleared, if users may set them.
 * @param {Unchecked} call
 */
function profileOf({ body, context }) {
  const given = { ...parseUserInput(context.options, body, "create"), name: body.name, image: body.image };
  const isChosen = (/** @type {Unchecked} */ [name, { input, required }]) => input !== false && (name in given || required === false);
  const kept = guardedFields(context.options.user).flatMap(([name]) => (name in body ? [] : name));
  const names = Object.entries(context.tables.user.fields).filter((field) => isChosen(field) && !kept.includes(field[0]));
  return Object.fromEntries(names.map(([name]) => [name, /** @type {Unchecked} */ (given)[name] ?? null]));
}

/**
 * The plugin and the options for one request.
 * @param {Store} store
 * @param {BetterAuthOptions} options The application's, with Flower's defaults.
 * @param {ReturnType<typeof import("./passwords.js").passwordsFor>} passwords
 */
export function linksFor(store, { emailAndPassword, emailVerification, user: userOptions }, passwords) {
  const { sendVerificationEmail, sendOnSignUp = true, expiresIn = DEFAULT_LIFETIME } = emailVerification ?? {};
  const isRequired = emailAndPassword?.requireEmailVerification;
  /** @type {Unchecked} */
  let call;

  /** @type {(claims: Unchecked, link: object) => Promise<string>} */
  async function issue(claims, link) {
    const key = crypto.randomUUID();
    await store.write({ op: "addLink", user: claims.userId, link: { ...link, key }, expiresAt: Date.now() + expiresIn * 1_000 });
    return signJWT({ ...claims, link: key }, call.context.secret, expiresIn);
  }

  /** @type {(send?: (data: Unchecked, request?: Request) => Promise<void>) => typeof send} */
  const tracked = (send) =>
    send &&
    (async (data, request) => {
      const claims = await verifyJWT(data.token, call.context.secret);
      const token = await issue({ ...claims, userId: data.user.id }, { hasPassword: call.path === SIGN_UP || passwords.hasMatched() });
      return send({ ...data, token, url: data.url.replace(data.token, token) }, request);
    });

  /** @type {(user: Unchecked, request?: Request) => Promise<void>} */
  async function signUpAgain(user, request) {
    const { password, callbackURL = "/" } = call.body;
    const { isPending, hash } = await store.read({ op: "signUp", user: user.id });
    if (!hash) return;
    if (!(await passwords.matches({ password, hash }))) await store.write({ op: "markSignUp", kind: "contested", user: user.id });
    // An account that may have data must not change hands when its owner opens a mail.
    if (!isPending || !sendOnSignUp) return;
    const signUp = { hash: await call.context.password.hash(password), profile: profileOf(call) };
    const token = await issue({ email: user.email, userId: user.id }, { hasPassword: true, signUp });
    const url = `${call.context.baseURL}/verify-email?token=${token}&callbackURL=${encodeURIComponent(callbackURL)}`;
    await sendVerificationEmail?.({ user: { ...user, ...signUp.profile }, url, token }, request);
  }

  async function open() {
    /** @type {Unchecked} */
    const claims = await verifyJWT(String(call.query?.token), call.context.secret);
    if (!claims?.link) return undefined;
    const opened = await store.write({ op: "openLink", user: claims.userId, key: claims.link, isVerification: !claims.updateTo });
    if (opened?.profile) await call.context.internalAdapter.updateUser(claims.userId, opened.profile);
    // Without its token, the route checks the redirect and reports an invalid link.
    return opened ? undefined : { context: { query: { token: "" } } };
  }

  const before = createAuthMiddleware(async (begun) => {
    call = begun;
    return call.path === "/verify-email" ? open() : undefined;
  });
  const afterSignUp = createAuthMiddleware(async ({ context: { returned } }) => {
    // For a known address, the response has a made-up user, whom the store ignores.
    const user = returned instanceof APIError ? undefined : /** @type {Unchecked} */ (returned)?.user?.id;
    if (user && isRequired) await store.write({ op: "markSignUp", kind: "pending", user });
  });
  const confirm = tracked(userOptions?.changeEmail?.sendChangeEmailConfirmation);

  return {
    /** @type {BetterAuthPlugin} */
    plugin: {
      id: "flower-links",
      hooks: { before: [{ matcher: ({ path }) => path !== "/token", handler: before }], after: [{ matcher: ({ path }) => path === SIGN_UP, handler: afterSignUp }] },
    },
    options: {
      emailVerification: { sendVerificationEmail: tracked(sendVerificationEmail) },
      user: confirm && { changeEmail: { sendChangeEmailConfirmation: confirm } },
      emailAndPassword: {
        /** @type {(data: Unchecked, request?: Request) => Promise<void>} */
        async onExistingUserSignUp(data, request) {
          if (isRequired && !data.user.emailVerified) await signUpAgain(data.user, request);
          await emailAndPassword?.onExistingUserSignUp?.(data, request);
        },
      },
    },
  };
}
