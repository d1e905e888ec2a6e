// Rules for memberships that better-auth checks outside a transaction, where concurrent requests pass them.

import { roleList } from "./member-rules.js";
import { refusal } from "./rows.js";

/** @import { Tx } from "@flower/sdk" */
/** @import { Roles } from "./member-rules.js" */
/** @import { Entity, Origin, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/** Looking for a member's user takes one of a call's 4,096 ranges. Larger counts include members without one. */
const MAX_CHECKED = { count: 1_000, list: 4_000 };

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

/**
 * An organization keeps an owner and stays within its limit. A member whose user is gone does not count.
 * @type {(rows: Rows, declaredRoles: Roles) => Extension}
 */
export function seatExtension(rows, declaredRoles) {
  const [members, organizations, users] = ["member", "organization", "user"].map(rows.entities);

  /** @type {(db: Unchecked, member: Entity) => boolean} */
  const hasUser = (db, { userId }) => Boolean(users.range(db, { id: userId }).first());

  /** @type {(tx: Tx, member: Entity, limit: number) => void} */
  function checkLimit(tx, { organizationId }, limit) {
    const isOver = () => members.range(tx, { organizationId }).count() > limit;
    if (!isOver()) return;
    for (const member of members.find(tx, { organizationId }, MAX_CHECKED.count)) if (!hasUser(tx, member)) members.remove(tx, member);
    if (isOver()) throw refusal("FORBIDDEN", "ORGANIZATION_MEMBERSHIP_LIMIT_REACHED", "Organization membership limit reached");
  }

  /** @type {(tx: Tx, former: Entity, owner: string, isEdit?: boolean) => void} */
  function checkOwner(tx, former, owner, isEdit) {
    const { organizationId, role } = former;
    const [organization] = roleList(role).includes(owner) ? organizations.find(tx, { id: organizationId }) : [];
    // A route has deleted a user's sessions and accounts before their row, so it is too late to refuse.
    if (!organization || (!hasUser(tx, former) && (!isEdit || organization.deleteAt))) return;
    const field = members.field("role");
    for (const row of members.range(tx, { organizationId })) {
      if (row[field].includes(owner) && roleList(row[field]).includes(owner) && hasUser(tx, members.of(row))) return;
    }
    throw refusal("BAD_REQUEST", "YOU_CANNOT_LEAVE_THE_ORGANIZATION_WITHOUT_AN_OWNER", `The organization '${organization.slug}' would have no owner. Make another member an owner first, or delete it.`);
  }

  return {
    count(db, { key }, { where = [] }) {
      const [{ field, value, operator = "eq" }, ...others] = where;
      if (key !== "member" || others.length > 0 || field !== members.field("organizationId") || operator !== "eq") return undefined;
      const total = members.range(db, { organizationId: value }).count();
      return total > MAX_CHECKED.count ? total : undefined;
    },
    prune(db, { key }, found) {
      const isChecked = key === "member" && found.length <= MAX_CHECKED.list;
      return isChecked ? found.filter((row) => hasUser(db, { userId: row[members.field("userId")] })) : found;
    },
    observe(tx, { key, before, after, origin: { id, path, isEdit, membershipLimit, roles = declaredRoles } }) {
      if (key !== "member" || !id || path === "/organization/delete") return;
      if (before) checkOwner(tx, before, roles.owner, isEdit);
      else if (after && typeof membershipLimit === "number") checkLimit(tx, after, membershipLimit);
    },
  };
}

/**
 * Only members are in an organization's teams. better-auth sees to that only in its own routes, and
 * adds a user to the teams of an invitation before their membership can be refused.
 * @type {(rows: Rows) => Extension}
 */
export function teamExtension(rows) {
  const [members, teams, teamMembers, users] = ["member", "team", "teamMember", "user"].map(rows.entities);

  /** @type {(tx: Tx, organizationId: string, userId: string) => void} */
  function leaveTeams(tx, organizationId, userId) {
    if (members.find(tx, { organizationId, userId }).length > 0) return;
    for (const seat of teamMembers.find(tx, { userId })) {
      const [team] = teams.find(tx, { id: seat.teamId, organizationId });
      if (team) teamMembers.remove(tx, seat);
      if (team?.memberCount > 0) teams.update(tx, team, { memberCount: team.memberCount - 1 });
    }
  }

  return {
    observe(tx, { key, before, after, origin }) {
      if (key === "member" && before && !after && origin.id) leaveTeams(tx, before.organizationId, before.userId);
      if (key !== "invitation" || before?.status !== "accepted" || after?.status !== "pending") return;
      for (const { id } of users.find(tx, { email: after.email })) leaveTeams(tx, after.organizationId, id);
    },
  };
}
