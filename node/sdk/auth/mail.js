// Mails are jobs of a scheduled action, so a slow mail service delays no response and loses no mail.

import { action, t } from "@flower/sdk";
import { APIError, createAuthMiddleware } from "better-auth/api";
import { symmetricDecrypt, symmetricEncrypt } from "better-auth/crypto";
import { keyOf } from "./limits.js";

/** @import { Context } from "@flower/sdk" */
/** @import { FlowerOptions, Limit, Mail } from "./index.js" */
/** @import { Store } from "./adapter.js" */
/** @import { Secrets } from "./secrets.js" */

/** @typedef {{ user: { email: string }, url: string }} Link */

const MAX_REDIRECT_LENGTH = 4_096;

/**
 * Refuses a redirect that would not fit into a mail's job. Failing later would reveal that the account exists.
 * @type {import("better-auth").BetterAuthPlugin}
 */
export const redirectLimit = {
  id: "flower-redirect-limit",
  hooks: {
    before: [
      {
        matcher: ({ body }) => Boolean(body?.callbackURL || body?.redirectTo),
        handler: createAuthMiddleware(async ({ body }) => {
          for (const url of [`${body.callbackURL}`, `${body.redirectTo}`]) {
            if (url.isWellFormed() && encodeURIComponent(url).length <= MAX_REDIRECT_LENGTH) continue;
            const message = `A redirect must be valid text of at most ${MAX_REDIRECT_LENGTH} characters when encoded`;
            throw new APIError("BAD_REQUEST", { code: "INVALID_REDIRECT_URL", message });
          }
        }),
      },
    ],
  },
};

// The texts leave out the user's name, which anyone who signs up with the address can choose.

/** @type {(link: Link) => Mail} */
export const verificationMail = ({ user, url }) => ({
  kind: "verify-email",
  to: user.email,
  url,
  subject: "Verify your email address",
  text: `Open this link to verify your email address:\n\n${url}\n\nIf you did not sign up, ignore this mail.\n`,
});

/** @type {(link: Link) => Mail} */
export const resetMail = ({ user, url }) => ({
  kind: "reset-password",
  to: user.email,
  url,
  subject: "Reset your password",
  text: `Open this link to choose a new password:\n\n${url}\n\nIf you did not ask for this, ignore this mail.\n`,
});

/** @type {(link: Link, inviter: string) => Mail} */
export const invitationMail = ({ user, url }, inviter) => ({
  kind: "invitation",
  to: user.email,
  url,
  subject: "You are invited to an organization",
  text: `${inviter} has invited you to their organization. Open this link to join it:\n\n${url}\n`,
});

/**
 * Declares the action that delivers mails.
 * @param {(ctx: Context) => Secrets} settings
 * @param {Pick<FlowerOptions, "sendMail" | "configure"> & { library: import("better-auth").BetterAuthOptions }} options
 */
export function declareMail(settings, { sendMail, configure, library }) {
  const passwords = library.emailAndPassword;
  const verifies = passwords?.requireEmailVerification !== false && !library.emailVerification?.sendVerificationEmail;
  // The second parameter of `configure` has `mail`.
  const needsMail = (passwords?.enabled && (verifies || !passwords.sendResetPassword)) || configure?.length === 2;
  // A node warns of this declaration when it is deployed.
  const warning = needsMail && !sendMail && { errors: { "mail-not-configured": 500 } };
  return action({ args: { sealed: t.text() }, internal: true, ...warning }, async (ctx, { sealed }) => {
    const { encryptionKey, isDev } = settings(ctx);
    /** @type {Mail} */
    const mail = JSON.parse(await symmetricDecrypt({ key: encryptionKey, data: sealed }));
    if (isDev && ctx.job?.attempt === 1) console.info(`Mail to ${mail.to} (${mail.kind}): ${mail.subject}\n${mail.url ?? mail.text}`);
    if (sendMail) await sendMail(ctx, mail);
    else if (!isDev) throw new Error("cannot send a mail; give flowerAuth() a sendMail function");
  });
}

/**
 * Returns a function that schedules a mail. The job is encrypted, because its link is as good as a password.
 * @type {(store: Store, secrets: Secrets, limit: Limit) => (mail: Mail) => Promise<void>}
 */
export const mailer = (store, { encryptionKey }, { window, max }) => async (mail) => {
  const key = await keyOf("mail", mail.kind, mail.to.toLowerCase());
  const sealed = await symmetricEncrypt({ key: encryptionKey, data: JSON.stringify(mail) });
  // An error would reveal that the account exists.
  if (!(await store.write({ op: "mail", key, window, max, sealed }))) console.warn(`a ${mail.kind} mail was not sent: its recipient has reached mailLimit`);
};
