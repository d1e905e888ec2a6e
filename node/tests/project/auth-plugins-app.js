// Logins with better-auth's main plugins, for auth-plugins.mjs.

import { apiKey } from "@better-auth/api-key";
import { flowerAuth } from "@flower/auth";
import { action, endpoint, mutation, query } from "@flower/sdk";
import { captcha, lastLoginMethod } from "better-auth/plugins";
import { admin } from "better-auth/plugins/admin";
import { anonymous } from "better-auth/plugins/anonymous";
import { bearer } from "better-auth/plugins/bearer";
import { customSession } from "better-auth/plugins/custom-session";
import { deviceAuthorization } from "better-auth/plugins/device-authorization";
import { emailOTP } from "better-auth/plugins/email-otp";
import { haveIBeenPwned } from "better-auth/plugins/haveibeenpwned";
import { multiSession } from "better-auth/plugins/multi-session";
import { oneTimeToken } from "better-auth/plugins/one-time-token";
import { organization } from "better-auth/plugins/organization";
import { phoneNumber } from "better-auth/plugins/phone-number";
import { twoFactor } from "better-auth/plugins/two-factor";

const logins = flowerAuth({
  emailAndPassword: { enabled: true },
  rateLimit: { enabled: false },
  claims: () => ({ is_anonymous: false }),
  plugins: [
    admin(),
    anonymous(),
    apiKey(),
    twoFactor(),
    bearer(),
    captcha({ provider: "cloudflare-turnstile", secretKey: "key", endpoints: ["/request-password-reset"] }),
    customSession(async (session) => ({ ...session, plan: "free" })),
    deviceAuthorization(),
    haveIBeenPwned(),
    lastLoginMethod({ storeInDatabase: true }),
    multiSession(),
    oneTimeToken(),
    organization(),
    phoneNumber(),
  ],
  configure: (_ctx, { mail }) => ({
    plugins: [
      emailOTP({ sendVerificationOTP: ({ email, otp }) => mail({ kind: "code", to: email, subject: "", text: otp }) }),
      phoneNumber({ sendOTP: ({ phoneNumber, code }) => mail({ kind: "sms", to: phoneNumber, subject: "", text: code }) }),
    ],
  }),
});
export const { auth, authRead, authWrite, authMail } = logins;

export const isGuest = query({ args: {}, allow: () => true }, (db) => db.caller.claims.is_anonymous ?? null);
export const live = query({ args: {}, allow: logins.hasSession }, () => "signed in");
export const promote = mutation((tx, { authId }) => tx.authUser.patch(tx.authUser.byAuthId.range({ authId }).first().id, { role: "admin" }));
export const call = action((ctx, { method, body }) => logins.authApi(ctx, async (api) => JSON.parse(JSON.stringify(await api[method]({ body })))));
export const owner = endpoint(async (ctx, request) => {
  const body = { key: request.headers.get("x-api-key") ?? "" };
  const { valid, key } = await logins.authApi(ctx, (api) => api.verifyApiKey({ body }));
  return valid ? Response.json({ user: key.referenceId }) : new Response(null, { status: 401 });
});
