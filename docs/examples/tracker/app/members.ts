import { query } from "@flower/sdk";
import { MAX_MEMBERS } from "./teams";

/** The team's members, from the copy that `tenants.members` keeps. It can lag, so no access rule reads it. */
export const members = query({ args: {}, allow: "users" }, (db) =>
  db.authTenantMember.byUserId
    .range()
    .take(MAX_MEMBERS)
    .all()
    .map(({ userId, name, email, roles }) => ({ userId, name, email, roles }))
    .toSorted((a, b) => a.name.localeCompare(b.name)),
);
