// What Flower adds to better-auth's organization plugin, and takes from it for tokens.

import { APIError, createAuthEndpoint, createAuthMiddleware, sensitiveSessionMiddleware } from "better-auth/api";
import { invitationMail } from "./mail.js";
import { roleList } from "./member-rules.js";

/** @import { BetterAuthPlugin } from "better-auth" */
/** @import { Store } from "./adapter.js" */
/** @import { Mail } from "./index.js" */
/** @import { Unchecked } from "./where.js" */

/** The most organizations in a token. It must fit a header, and a file link holds its claims. */
const MAX_MEMBERSHIPS = 25;
/** The pauses while a request waits for a partition, in milliseconds. */
const PAUSES = [20, 40, 80, 160, 300, 400, 1_000, 1_000, 2_000, 2_000, 3_000];
/** How many of them a request for a token takes. */
const TOKEN_PAUSES = 7;

const FIELDS = {
  partition: { type: "string", required: false, input: false, unique: true },
  partitionState: { type: "string", required: false, input: false },
  deleteAt: { type: "date", required: false, input: false },
};

/**
 * Adds Flower's fields to the organization plugin, and leaves others as they are.
 * @type {(plugin: Unchecked) => BetterAuthPlugin}
 */
export function withTenantFields(plugin) {
  if (plugin.id !== "organization") return plugin;
  const { organization } = plugin.schema;
  // Its routes would let users set the field, and so choose their partition.
  const taken = Object.entries(organization.fields).find(([name, { fieldName }]) => name in FIELDS || fieldName in FIELDS);
  if (taken) throw new TypeError(`flowerAuth(): tenants need the organization's field '${taken[0]}'; rename yours`);
  return { ...plugin, schema: { ...plugin.schema, organization: { ...organization, fields: { ...organization.fields, ...FIELDS } } } };
}

/** @type {(pauses: number[], isDone: () => Promise<boolean>) => Promise<boolean>} */
async function poll(pauses, isDone) {
  for (const pause of pauses) {
    await new Promise((resolve) => setTimeout(resolve, pause));
    if (await isDone()) return true;
  }
  return false;
}

/**
 * The roles of a session's user, by partition. It leaves out a partition that is not ready after a short wait.
 * @type {(store: Store, session: Unchecked) => Promise<Record<string, string[]>>}
 */
export async function rolesOf(store, session) {
  /** @type {() => Promise<Unchecked[]>} */
  const read = () => store.read({ op: "memberships", user: session.userId, first: session.activeOrganizationId ?? null, limit: MAX_MEMBERSHIPS });
  const isReady = (/** @type {Unchecked} */ { partitionState }) => partitionState === "ready";
  let memberships = await read();
  for (const { partition, hasCopyFailed } of memberships) if (hasCopyFailed) await store.write({ op: "scheduleMemberCopy", partition });
  if (!memberships.every(isReady)) {
    // The organization may be older than the option, or its job may be waiting for a retry.
    for (const membership of memberships) if (!isReady(membership)) await store.write({ op: "provisionTenant", id: membership.id });
    await poll(PAUSES.slice(0, TOKEN_PAUSES), async () => {
      memberships = await read();
      return memberships.every(isReady);
    });
  }
  return Object.fromEntries(memberships.filter(isReady).map(({ partition, role }) => [partition, roleList(role)]));
}

/** The rules that `hasRole` has made, and that have not been called. */
const uncalled = new Set();

/** The node asks this before and after each access rule. A rule that is only made is true in any condition. */
export function uncalledRule() {
  const count = uncalled.size;
  uncalled.clear();
  return count > 0 ? new TypeError('hasRole(…) returns a rule, which is true in any condition; call it, as in hasRole("admin")(caller)') : undefined;
}

/** @type {import("./index.js").Logins["hasRole"]} */
export function hasRole(...roles) {
  if (roles.length === 0 || roles.some((role) => typeof role !== "string")) throw new TypeError('hasRole() takes the names of roles, as in allow: hasRole("owner", "admin")');
  uncalled.add(roles);
  return (/** @type {Unchecked} */ caller) => {
    uncalled.delete(roles);
    const own = caller?.claims.tenant_roles?.[caller.partition];
    return Array.isArray(own) && roles.some((role) => own.includes(role));
  };
}

/**
 * @param {Store} store
 * @param {Unchecked} organizationPlugin
 * @param {import("./tenants.js").Settings} settings
 * @param {(mail: Mail) => Promise<void>} mail
 * @returns {BetterAuthPlugin}
 */
export function tenantPlugin(store, organizationPlugin, { invitationPage }, mail) {
  /** @type {(path: string, run: (returned: Unchecked, context: Unchecked) => Promise<void>) => Unchecked} */
  const after = (path, run) => ({
    matcher: (/** @type {Unchecked} */ call) => call.path === path && !(call.context.returned instanceof Error),
    handler: createAuthMiddleware(({ context }) => run(context.returned, context)),
  });

  /** Brings an organization in a response up to date, and returns whether its partition is ready. */
  const refresh = async (/** @type {Unchecked} */ organization) => {
    const { deleteAt, ...fields } = await store.read({ op: "tenantFields", id: organization.id });
    return Object.assign(organization, fields, { deleteAt: deleteAt && new Date(deleteAt) }).partitionState === "ready";
  };
  const afterCreation = after("/organization/create", async (organization) => void (await poll(PAUSES, () => refresh(organization))));
  const afterDeletion = after("/organization/delete", async (organization) => void (await refresh(organization)));
  const afterList = after("/organization/list", async (/** @type {Unchecked[]} */ organizations) => {
    const older = organizations.filter(({ partitionState }) => !partitionState);
    for (const { id } of older) await store.write({ op: "provisionTenant", id });
    if (older.length > 0) await poll(PAUSES.slice(0, TOKEN_PAUSES), async () => (await Promise.all(older.map(refresh))).every(Boolean));
  });

  const afterInvitation = after("/organization/invite-member", async ({ id, email, inviterId }, { baseURL, internalAdapter }) => {
    if (invitationPage === undefined || organizationPlugin.options.sendInvitationEmail) return;
    const url = new URL(invitationPage, baseURL);
    url.searchParams.set("invitation", id);
    await mail(invitationMail({ user: { email }, url: url.href }, (await internalAdapter.findUserById(inviterId)).email));
  });

  const cancelDeletion = createAuthEndpoint("/organization/cancel-deletion", { method: "POST", use: [sensitiveSessionMiddleware] }, async (call) => {
    const { organizationId } = /** @type {Unchecked} */ (call.body) ?? {};
    if (!organizationId || typeof organizationId !== "string") throw new APIError("BAD_REQUEST", { code: "VALIDATION_ERROR", message: "The body needs an organizationId" });
    const body = { organizationId, permissions: { organization: ["delete"] } };
    const { success } = await organizationPlugin.endpoints.hasPermission({ context: call.context, headers: call.headers, body });
    if (success !== true) throw new APIError("FORBIDDEN", { code: "FORBIDDEN", message: "Only someone who may delete this organization can call that off" });
    if (await store.write({ op: "cancelDeletion", id: organizationId })) return call.json({ status: true });
    throw new APIError("CONFLICT", { code: "DELETION_HAS_BEGUN", message: "The grace period has ended, and the organization is being deleted" });
  });

  return { id: "flower-tenants", endpoints: { cancelDeletion }, hooks: { after: [afterCreation, afterDeletion, afterList, afterInvitation] } };
}
