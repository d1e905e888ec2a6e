// An invitation works only while its sender could still send it. That is checked whenever it is read,
// which also covers bans, grace periods and rows that the application has changed itself.

import { roleList, rolesThatCreate } from "./member-rules.js";
import { BATCH_SIZE, refusal } from "./rows.js";
import { isBanned } from "./sessions.js";

/** @import { Roles } from "./member-rules.js" */
/** @import { Entity, Origin, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/** @type {(rows: Rows, declaredRoles: Roles, hasTenants: boolean) => Extension} */
export function invitationExtension(rows, declaredRoles, hasTenants) {
  const [invitations, members, organizations, users] = ["invitation", "member", "organization", "user"].map(rows.entities);

  /** @type {(db: Unchecked, roles: Roles, organizationId: string) => string[]} */
  function inviters(db, roles, organizationId) {
    const own = roles.isDynamic ? rows.entities("organizationRole").find(db, { organizationId }) : [];
    return [...roles.inviters, ...rolesThatCreate(own, "invitation")];
  }

  /**
   * The roles of an invitation's sender; none if they cannot invite.
   * @type {(db: Unchecked, roles: Roles, invitation: Entity) => string[]}
   */
  function senderRoles(db, roles, { inviterId, organizationId }) {
    const [user] = users.find(db, { id: inviterId });
    if (!user || isBanned(db, user) || (hasTenants && organizations.find(db, { id: organizationId })[0]?.deleteAt)) return [];
    const held = members.find(db, { organizationId, userId: inviterId }, 1).flatMap(({ role }) => roleList(role));
    return inviters(db, roles, organizationId).some((role) => held.includes(role)) ? held : [];
  }

  /** @type {(db: Unchecked, origin: Origin) => (invitation: Entity) => boolean} */
  function checker(db, { roles = declaredRoles }) {
    /** @type {Record<string, string[]>} */
    const senders = {};
    return (invitation) => {
      if (invitation.status !== "pending") return true;
      const sender = JSON.stringify([invitation.organizationId, invitation.inviterId]);
      senders[sender] ??= senderRoles(db, roles, invitation);
      return roleList(invitation.role).includes(roles.owner) ? senders[sender].includes(roles.owner) : senders[sender].length > 0;
    };
  }

  return {
    filter(db, { key }, origin) {
      if (key !== "invitation") return undefined;
      const isValid = checker(db, origin);
      return (row) => isValid(invitations.of(row));
    },
    observe(tx, { key, before, after, origin }) {
      if (key === "invitation" && !before && after && !checker(tx, origin)(after)) {
        throw refusal("FORBIDDEN", "YOU_ARE_NOT_ALLOWED_TO_INVITE_USERS_TO_THIS_ORGANIZATION", "You are not allowed to invite users to this organization");
      }
      if (key !== "member" || !before || !origin.id) return;
      // So that they do not return with their sender.
      const isValid = checker(tx, origin);
      const sent = invitations.find(tx, { inviterId: before.userId, organizationId: before.organizationId, status: "pending" }, BATCH_SIZE);
      for (const invitation of sent) if (!isValid(invitation)) invitations.update(tx, invitation, { status: "canceled" });
    },
  };
}
