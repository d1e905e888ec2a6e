// Rules for memberships that better-auth checks outside a transaction, where concurrent requests pass them.

import { refusal } from "./rows.js";

/** @import { Tx } from "@flower/sdk" */
/** @import { Entity, Origin, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */

/**
 * better-auth leaves an organization active in the sessions of a removed member, where `claims` may read it.
 * @type {(rows: Rows) => Extension}
 */
export const activeOrganizationExtension = (rows) => ({
  observe(tx, { key, before, after }) {
    if (key !== "member" || !before || after) return;
    const sessions = rows.entities("session");
    const active = sessions.find(tx, { userId: before.userId, activeOrganizationId: before.organizationId });
    for (const session of active) sessions.update(tx, session, { activeOrganizationId: null });
  },
});

/**
 * A user has one membership in an organization, and its end leaves no way back in.
 * @type {(rows: Rows, organizationLimit: unknown) => Extension}
 */
export function membershipExtension(rows, organizationLimit) {
  const [members, invitations, users] = ["member", "invitation", "user"].map(rows.entities);

  /** @type {(tx: Tx, member: Entity) => Entity[]} */
  const duplicatesOf = (tx, { userId, organizationId, rowId }) =>
    members.find(tx, { userId }).filter((other) => other.organizationId === organizationId && other.rowId !== rowId);

  /** @type {(tx: Tx, member: Entity, origin: Origin) => void} */
  function checkNew(tx, member, { path }) {
    if (duplicatesOf(tx, member).length > 0) {
      throw refusal("BAD_REQUEST", "USER_IS_ALREADY_A_MEMBER_OF_THIS_ORGANIZATION", "User is already a member of this organization");
    }
    if (path === "/organization/create" && typeof organizationLimit === "number" && members.find(tx, { userId: member.userId }).length > organizationLimit) {
      throw refusal("FORBIDDEN", "YOU_HAVE_REACHED_THE_MAXIMUM_NUMBER_OF_ORGANIZATIONS", "You have reached the maximum number of organizations");
    }
  }

  /** @type {(tx: Tx, member: Entity) => void} */
  function cancelInvitations(tx, { userId, organizationId }) {
    const sent = users.find(tx, { id: userId }).flatMap(({ email }) => invitations.find(tx, { email, status: "pending" }));
    for (const invitation of sent) if (invitation.organizationId === organizationId) invitations.update(tx, invitation, { status: "canceled" });
  }

  return {
    observe(tx, { key, before, after, origin }) {
      // The rows of a deleted organization are removed without a request.
      if (key !== "member" || !origin.id) return;
      if (after && !before) checkNew(tx, after, origin);
      // Rows from before the option may have duplicates.
      if (before) for (const duplicate of duplicatesOf(tx, before)) members.remove(tx, duplicate);
      if (before && !after) cancelInvitations(tx, before);
    },
  };
}
