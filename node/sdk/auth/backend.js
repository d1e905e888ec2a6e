// Lets an action manage an organization without a member's session, which better-auth's server API demands.

import { APIError } from "better-auth/api";
import { roleList } from "./member-rules.js";
import { refusal } from "./rows.js";

/** @import { Context } from "@flower/sdk" */
/** @import { Node } from "./node.js" */
/** @import { Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */

/** @type {(value: unknown, what: string) => string} */
function checkedText(value, what) {
  if (typeof value === "string" && value !== "") return value;
  throw new TypeError(`manageOrganization(): ${what} must be a text that is not empty`);
}

/** @type {(rows: Rows) => Extension} */
export function backendExtension(rows) {
  const [organizations, members] = ["organization", "member"].map(rows.entities);
  return {
    reads: {
      findTenant: (db, { equal }) => organizations.find(db, equal).map(({ id, name, slug, partition = null }) => ({ id, name, slug, partition }))[0] ?? null,
    },
    writes: {
      setRole(tx, { id: organizationId, userId, role, origin }) {
        const { names, isDynamic } = origin.roles;
        const known = [...names, ...(isDynamic ? rows.entities("organizationRole").find(tx, { organizationId }).map((own) => own.role) : [])];
        const unknown = roleList(role).find((name) => !known.includes(name));
        if (unknown !== undefined) throw refusal("BAD_REQUEST", "ROLE_NOT_FOUND", `There is no role '${unknown}'; use one of: ${known.join(", ")}`);
        const [member] = members.find(tx, { organizationId, userId });
        if (!member) throw refusal("BAD_REQUEST", "MEMBER_NOT_FOUND", `The user '${userId}' is not a member of this organization`);
        members.update(tx, member, { role: roleList(role).join() }, origin);
      },
      removeMember(tx, { id: organizationId, userId, origin }) {
        const [member] = members.find(tx, { organizationId, userId });
        if (member) members.remove(tx, member, origin);
        return Boolean(member);
      },
    },
  };
}

/** @type {(open: (ctx: Context) => Promise<Node>) => import("./index.js").Logins["manageOrganization"]} */
export const organizationManager = (open) => async (ctx, which) => {
  const [[field, value] = [], ...others] = Object.entries(which ?? {});
  if (typeof ctx?.query !== "function" || (field !== "id" && field !== "partition") || others.length > 0) {
    throw new TypeError("call manageOrganization(ctx, { id }) or manageOrganization(ctx, { partition }) in an action or an endpoint");
  }
  const node = await open(ctx);
  const organization = await node.read({ op: "findTenant", equal: { [field]: checkedText(value, field) } });
  if (!organization) throw new APIError("BAD_REQUEST", { code: "ORGANIZATION_NOT_FOUND", message: `No organization has the ${field} '${value}'` });
  const { id } = organization;
  return {
    ...organization,
    async setRole(userId, role) {
      await node.write({ op: "setRole", id, userId: checkedText(userId, "the user's id"), role: checkedText([role].flat().join(), "the role") });
    },
    removeMember: async (userId) => node.write({ op: "removeMember", id, userId: checkedText(userId, "the user's id") }),
    async delete() {
      await node.write({ op: "beginDeletion", id });
    },
    cancelDeletion: () => node.write({ op: "cancelDeletion", id }),
  };
};
