// Passes the organization plugin's options to the store, which enforces them in its transactions.
// They belong to a request, because `configure` can replace the plugin.

import { createAuthMiddleware } from "better-auth/api";
import { defaultRoles } from "better-auth/plugins/organization/access";
import { BATCH_SIZE } from "./rows.js";
import { fieldName } from "./tables.js";

/** @import { Store } from "./adapter.js" */
/** @import { Unchecked } from "./where.js" */

/**
 * @typedef {object} Roles
 * @property {string} owner
 * @property {string[]} names
 * @property {string[]} inviters Those that may invite.
 * @property {string[]} keyCreators Those that may create API keys, as an owner always may.
 * @property {boolean} isDynamic Whether organizations can define further ones.
 */

/** better-auth's default. */
const MEMBERSHIP_LIMIT = 100;

/** @type {(text?: string) => string[]} */
export const roleList = (text = "") => [...new Set(text.trim().split(/\s*,\s*/))];

/**
 * Among the roles that an organization has defined, the names of those that may create a resource.
 * @type {(defined: Unchecked[], resource: string) => string[]}
 */
export const rolesThatCreate = (defined, resource) => defined.filter(({ permission }) => JSON.parse(permission)[resource]?.includes("create")).map(({ role }) => role);

/** @type {(plugin: Unchecked) => Roles} */
export function rolesOfPlugin({ options }) {
  const roles = options?.roles ?? defaultRoles;
  const creatorsOf = (/** @type {string} */ resource) => Object.keys(roles).filter((name) => roles[name]?.authorize({ [resource]: ["create"] }).success);
  return {
    owner: options?.creatorRole || "owner",
    names: Object.keys({ ...defaultRoles, ...roles }),
    inviters: creatorsOf("invitation"),
    keyCreators: creatorsOf("apiKey"),
    isDynamic: Boolean(options?.dynamicAccessControl?.enabled && options.ac),
  };
}

/**
 * The store for better-auth's adapter in one request, and the plugin that tells it the route.
 * @param {Store} store
 * @param {Unchecked} organizationPlugin
 * @param {{ route: string, hasTenants: boolean }} request
 */
export function memberRulesFor(store, organizationPlugin, { route, hasTenants }) {
  /** @type {Unchecked} */
  let call;

  /** @type {(member: Unchecked) => Promise<number>} */
  async function limitFor(member) {
    const limit = organizationPlugin.options?.membershipLimit || MEMBERSHIP_LIMIT;
    if (typeof limit === "number") return limit;
    const { adapter, tables } = call.context;
    const find = (/** @type {string} */ model) => adapter.findOne({ model, where: [{ field: "id", value: member[fieldName(tables, "member", `${model}Id`)] }] });
    return limit(await find("user"), await find("organization"));
  }

  /** @type {(args: object) => Promise<number>} */
  async function deleteInBatches(args) {
    const count = await store.write({ ...args, limit: BATCH_SIZE });
    return count < BATCH_SIZE ? count : count + (await deleteInBatches(args));
  }

  /** @param {Unchecked} args */
  async function write(args) {
    const is = (/** @type {string} */ key) => args.model === call?.context.tables[key]?.modelName;
    if (args.op === "create" && is("member") && (call.path === "/organization/accept-invitation" || route === "addMember")) {
      return store.write({ ...args, origin: { membershipLimit: await limitFor(args.data) } });
    }
    if (args.op === "create" && is("apikey") && call.path === "/api-key/create") {
      const userId = call.context.session?.user.id ?? String(call.body.userId);
      if (args.data[fieldName(call.context.tables, "apikey", "referenceId")] === String(call.body.organizationId)) return store.write({ ...args, origin: { keyCreator: userId } });
    }
    if (args.op === "deleteMany" && (is("member") || is("invitation")) && call.path === "/organization/delete") {
      // A tenant keeps all its rows until its partition is gone, so that the deletion can be called off.
      return hasTenants ? 0 : deleteInBatches(args);
    }
    return store.write(args);
  }

  const noteCall = createAuthMiddleware(async (begun) => {
    call = begun;
  });
  return {
    store: { read: store.read, write },
    plugin: { id: "flower-member-rules", hooks: { before: [{ matcher: (/** @type {Unchecked} */ { path }) => path !== "/token", handler: noteCall }] } },
  };
}
