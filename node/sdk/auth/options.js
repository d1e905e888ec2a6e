// Combines the application's options for better-auth with those that Flower needs.

import { flowerAdapter } from "./adapter.js";
import { inputGuard } from "./inputs.js";
import { addressLimits } from "./limits.js";
import { linksFor } from "./links.js";
import { mailer, redirectLimit, resetMail, verificationMail } from "./mail.js";
import { memberRulesFor, rolesOfPlugin } from "./member-rules.js";
import { tenantPlugin, withTenantFields } from "./organizations.js";
import { passwordsFor } from "./passwords.js";
import { parseTenantOptions } from "./tenants.js";
import { tokenPlugin } from "./tokens.js";

/** @import { BetterAuthOptions, BetterAuthPlugin } from "better-auth" */
/** @import { Context } from "@flower/sdk" */
/** @import { Limit, Options } from "./index.js" */
/** @import { Unchecked } from "./where.js" */

/** Carries `ctx.clientAddress` to better-auth. */
export const ADDRESS_HEADER = "flower-client-address";

/** Options of better-auth that would contradict Flower's, with what to do instead. */
const REFUSED = {
  database: "it uses Flower's tables",
  secondaryStorage: "it uses Flower's tables",
  baseURL: "set spec.endUsers.publicUrl or FLOWER_PUBLIC_URL",
  basePath: "use path",
  secret: "set the secret BETTER_AUTH_SECRET",
};

const PER_MINUTE = { window: 60, max: 30 };
/** Limits by address. Reading a session writes nothing, and has only the node's own limit. */
const ADDRESS_RULES = {
  "/sign-in/email": PER_MINUTE,
  "/sign-in/social": PER_MINUTE,
  "/sign-up/email": PER_MINUTE,
  "/get-session": false,
  "/token": false,
};
/** The routes that every open page calls. */
const SESSION_ROUTES = ["/get-session", "/token"];
/** A page under development is served from another local port. */
const DEV_ORIGINS = ["http://localhost:*", "http://127.0.0.1:*"];
/** The routes, and the methods of the server API, that use an OAuth provider. */
const PROVIDER_ROUTES = /^\/(sign-in\/social|link-social|callback|oauth|get-access-token|refresh-token|account-info)|Social|OAuth|^(getAccessToken|refreshToken|accountInfo)$/;

/** @param {unknown} value */
const isPlain = (value) => typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;

/** @type {(...layers: Unchecked[]) => Unchecked} */
function merge(...layers) {
  /** @type {Unchecked} */
  const merged = {};
  for (const [key, value] of layers.flatMap((layer) => Object.entries(layer ?? {}))) {
    if (value !== undefined) merged[key] = isPlain(value) && isPlain(merged[key]) ? merge(merged[key], value) : value;
  }
  return merged;
}

/** @type {(options: BetterAuthOptions & { revocation?: unknown }) => void} */
function checkLibraryOptions(options) {
  if (options.revocation === false) throw new TypeError("flowerAuth(): a sign-out or a ban always ends the user's tokens; remove revocation: false");
  if (options.session?.cookieCache?.enabled) {
    throw new TypeError("flowerAuth(): a cached session would outlast its revocation; remove session.cookieCache");
  }
  for (const [name, instead] of Object.entries(REFUSED)) {
    if (name in options) throw new TypeError(`flowerAuth() takes no ${name} option; ${instead}`);
  }
  if (options.plugins?.some(({ id }) => id === "jwt")) throw new TypeError("flowerAuth() serves /token itself; remove the jwt plugin");
}

/** @type {(name: string, limit: Limit) => Limit} */
function checkedLimit(name, limit) {
  if ([limit?.window, limit?.max].every((value) => Number.isSafeInteger(value) && value > 0)) return limit;
  throw new TypeError(`flowerAuth(): ${name} must be { window, max }, both positive integers`);
}

/**
 * Separates Flower's options, with their defaults, from those of better-auth.
 * @param {Options} options
 */
export function parseOptions(options) {
  const { path = "/api/auth", tokenExpiresIn = 300, claims, sendMail, configure, tenants, ...rest } = options;
  const { accountLimit = { window: 900, max: 10 }, mailLimit = { window: 3_600, max: 5 }, ...library } = rest;
  if (!Number.isInteger(tokenExpiresIn) || tokenExpiresIn < 1 || tokenExpiresIn > 86_400) {
    throw new TypeError("flowerAuth(): tokenExpiresIn must be from 1 to 86400 seconds");
  }
  checkLibraryOptions(library);
  if (tenants && !library.plugins?.some(({ id }) => id === "organization")) {
    throw new TypeError('flowerAuth(): tenants need plugins: [organization()], from "better-auth/plugins/organization"');
  }
  const limits = { accountLimit: checkedLimit("accountLimit", accountLimit), mailLimit: checkedLimit("mailLimit", mailLimit) };
  return { path, tokenExpiresIn, claims, sendMail, configure, tenants: tenants ? parseTenantOptions(tenants) : undefined, ...limits, library };
}

/**
 * The plugins by their ids. One from `configure` replaces one with the same id.
 * @type {(options: ReturnType<typeof parseOptions>, configured?: BetterAuthPlugin[]) => Map<string, BetterAuthPlugin>}
 */
export const pluginsOf = ({ library, tenants }, configured = []) =>
  new Map([...(library.plugins ?? []), ...configured].map((plugin) => [plugin.id, tenants ? withTenantFields(plugin) : plugin]));

/**
 * The OIDC plugin fetches its providers' discovery documents whenever it starts, which here is for
 * every request. Routes that need no provider must not wait for one, or fail with it.
 * @type {(plugin: BetterAuthPlugin, route: string) => boolean}
 */
function isNeeded({ id, options }, route) {
  if (id !== "generic-oauth") return true;
  if (route === "/sign-out") return options?.config.some((/** @type {Unchecked} */ provider) => !provider.disableProviderLogout);
  return PROVIDER_ROUTES.test(route);
}

/**
 * Hides the endpoints that cannot match a path from better-auth, which builds its router for every
 * request. A hook can still look them up by name.
 * @type {(plugin: BetterAuthPlugin, route: string) => BetterAuthPlugin}
 */
function narrowed(plugin, route) {
  if (!plugin.endpoints || !SESSION_ROUTES.includes(route)) return plugin;
  const endpoints = Object.create(plugin.endpoints);
  for (const [name, endpoint] of Object.entries(plugin.endpoints)) {
    const { path = "" } = endpoint;
    if (name === "getSession" || path.startsWith(route) || /[:*]/.test(path)) Object.defineProperty(endpoints, name, { value: endpoint, enumerable: true });
  }
  return { ...plugin, endpoints };
}

/**
 * better-auth's options for one request.
 * @param {ReturnType<typeof parseOptions>} options
 * @param {object} request
 * @param {Context} request.ctx
 * @param {string} request.route The path below `options.path`, or the name of a method of the server API.
 * @param {import("./secrets.js").Secrets} request.secrets
 * @param {import("./node.js").Node} request.node
 * @returns {Promise<BetterAuthOptions>}
 */
export async function optionsFor(options, { ctx, route, secrets, node }) {
  const { waitUntil } = node;
  const schedule = mailer(node, secrets, options.mailLimit);
  /** @type {typeof schedule} */
  const mail = (message) => waitUntil(schedule(message));
  const configured = (await options.configure?.(ctx, { mail })) ?? {};
  checkLibraryOptions(configured);
  const own = merge(options.library, configured);
  const passwords = passwordsFor(node, options.accountLimit, own.emailAndPassword?.password);
  const { hash, verify, unlock } = passwords;
  const plugins = pluginsOf(options, configured.plugins);
  const organizations = plugins.get("organization");
  const memberRules = organizations && memberRulesFor(node, organizations, { route, hasTenants: Boolean(options.tenants) });
  if (memberRules) {
    node.origin.roles = rolesOfPlugin(organizations);
    plugins.set(memberRules.plugin.id, memberRules.plugin);
  }
  if (options.tenants) plugins.set("flower-tenants", tenantPlugin(node, organizations, options.tenants, mail));
  /** @type {BetterAuthOptions} */
  const defaults = {
    emailAndPassword: {
      enabled: false,
      requireEmailVerification: true,
      revokeSessionsOnPasswordReset: true,
      password: { hash },
      sendResetPassword: own.emailAndPassword?.enabled ? (link) => mail(resetMail(link)) : undefined,
    },
    emailVerification: { sendOnSignIn: true, sendVerificationEmail: (link) => mail(verificationMail(link)) },
    verification: { storeIdentifier: "hashed", disableCleanup: true },
    account: { encryptOAuthTokens: true },
    rateLimit: { enabled: true },
    telemetry: { enabled: false },
    logger: { log: (level, message, ...rest) => console[level](message, ...rest) },
    advanced: { database: { joins: true } },
  };
  const chosen = merge(defaults, own);
  const links = linksFor(node, chosen, passwords);
  const input = inputGuard(own, organizations);
  const ownPlugins = [input.plugin, redirectLimit, passwords.plugin, links.plugin, tokenPlugin(ctx, node, secrets.key, options)];
  const { trustedOrigins = [], rateLimit, emailAndPassword } = own;
  const inBackground = own.advanced?.backgroundTasks?.handler;
  /** @type {BetterAuthOptions} */
  const fixed = {
    baseURL: String(ctx.publicUrl),
    basePath: options.path,
    secret: secrets.secret,
    secrets: own.secrets ?? secrets.versions,
    database: flowerAdapter(memberRules?.store ?? node),
    plugins: [node.plugin, ...[...plugins.values()].filter((plugin) => isNeeded(plugin, route)), ...ownPlugins].map((plugin) => narrowed(plugin, route)),
    trustedOrigins: secrets.isDev && Array.isArray(trustedOrigins) ? [...trustedOrigins, ...DEV_ORIGINS] : trustedOrigins,
    emailAndPassword: {
      enabled: emailAndPassword?.enabled ?? false,
      password: { verify },
      async onPasswordReset(data, request) {
        await unlock(data.user);
        await emailAndPassword?.onPasswordReset?.(data, request);
      },
    },
    // The first rule that matches applies, so the application's come first.
    rateLimit: { customStorage: addressLimits(node), customRules: { ...rateLimit?.customRules, ...ADDRESS_RULES, ...rateLimit?.customRules } },
    advanced: {
      ipAddress: { ipAddressHeaders: [ADDRESS_HEADER] },
      backgroundTasks: inBackground ? { handler: (task) => inBackground(waitUntil(task)) } : undefined,
    },
  };
  return merge(chosen, links.options, input.options, fixed);
}
