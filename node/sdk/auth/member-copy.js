// Keeps a copy of an organization's members in its partition. One job for each organization copies
// the current state, not a change, so neither the order of changes nor a retry matters.

import { cron, t, table } from "@flower/sdk";
import { roleList } from "./member-rules.js";
import { BATCH_SIZE } from "./rows.js";

/** @import { Action, Tx } from "@flower/sdk" */
/** @import { Store } from "./adapter.js" */
/** @import { Change, Entity, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/**
 * The members whose user ids follow `after`, up to `last` or else to the end.
 * @typedef {{ after: string, last?: string, members: Entity[] }} Batch
 */

const MAX_NAME_LENGTH = 200;
const MAX_IMAGE_LENGTH = 1_000;
const PROFILE = ["name", "email", "image"];
const DAY_MS = 86_400_000;
/** The daily runs of all partitions are spread over this time. */
const SPREAD_MS = 3_600_000;

/** @type {(organization: string) => string} */
export const copyJobKey = (organization) => `members:${organization}`;

/**
 * The job. A full partition still loses its former members, and the job then fails so that it is retried.
 * @type {(storeOf: (partition?: string) => Store, id: string) => Promise<void>}
 */
export async function copyMembers(storeOf, id) {
  let quotaError;
  for (let after = ""; after !== undefined; ) {
    const { partition, batch } = await storeOf().read({ op: "memberBatch", id, after });
    if (!partition) return;
    const tenant = storeOf(partition);
    const { hasFormer, hasChanges } = await tenant.read({ op: "compareMembers", batch });
    if (hasFormer) {
      await tenant.write({ op: "dropFormerMembers", batch });
      continue;
    }
    try {
      if (hasChanges) await tenant.write({ op: "putMembers", batch });
    } catch (error) {
      if (Object(error).code !== "storage-quota-exceeded") throw error;
      quotaError = error;
    }
    after = batch.last;
  }
  if (quotaError) throw quotaError;
}

/**
 * How a tenant's rows differ from a batch. `changed` is right only once there are no `former` ones.
 * @type {(db: Unchecked, batch: Batch) => { former: Entity[], changed: { id?: string, member: Entity }[] }}
 */
function compare(db, { after, last, members }) {
  const range = db.authTenantMember.byUserId.range({ userId: { gt: after, ...(last && { lte: last }) } });
  /** @type {Map<string, Entity>} */
  const stored = new Map(range.take(2 * BATCH_SIZE).all().map((/** @type {Entity} */ row) => [row.userId, row]));
  const changed = members.flatMap((member) => {
    const row = stored.get(member.userId);
    stored.delete(member.userId);
    return row && `${row.roles}` === `${member.roles}` && PROFILE.every((field) => row[field] === member[field]) ? [] : { id: row?.id, member };
  });
  return { former: [...stored.values()], changed };
}

/** @type {(rows: Rows, job: Action) => Extension} */
export function memberCopyExtension(rows, job) {
  const fields = { userId: t.text(), name: t.text(), email: t.text(), image: t.text().optional(), roles: t.list(t.text()) };
  table("authTenantMember", fields, { indexes: { byUserId: { on: ["userId"], unique: true } } });
  // Each partition asks for its copy. The node knows this name, and also runs it when it is first
  // deployed, and after a partition's restore, undo or import.
  cron("authMemberCopy", { schedule: "@daily", attempts: 100 }, (tx, { scheduledAt }) => {
    const afterMs = scheduledAt % DAY_MS === 0 ? Math.floor(tx.random() * SPREAD_MS) : 0;
    job.schedule(tx, { members: true }, { key: copyJobKey(""), replace: true, afterMs });
  });
  const [organizations, members, users] = ["organization", "member", "user"].map(rows.entities);

  /** @type {(tx: Tx, id: string) => string} */
  const schedule = (tx, id) => job.schedule(tx, { organization: id, members: true }, { key: copyJobKey(id), replace: true });

  /** @type {(db: Unchecked, member: Entity) => Entity[]} */
  const copyOf = (db, { userId, role }) =>
    users.find(db, { id: userId }).map(({ name, email, image }) => {
      return { userId, name: name.slice(0, MAX_NAME_LENGTH).toWellFormed(), email, ...(image?.length <= MAX_IMAGE_LENGTH && { image }), roles: roleList(role) };
    });

  /** @type {(tx: Tx, change: Change) => string[]} */
  function affected(tx, { key, before, after, origin }) {
    const differs = (/** @type {string} */ field) => before && after && before[field] !== after[field];
    // The rows of a deleted organization are removed without a request.
    if (key === "member" && origin.id) return [before, after].flatMap((member) => member?.organizationId ?? []);
    if (key === "user" && PROFILE.some(differs)) return members.find(tx, { userId: after?.id }).map(({ organizationId }) => organizationId);
    return key === "organization" && differs("partitionState") ? [after?.id] : [];
  }

  return {
    observe(tx, change) {
      for (const id of new Set(affected(tx, change))) schedule(tx, id);
    },
    reads: {
      memberBatch(db, { id, after }) {
        const [organization] = organizations.find(db, { id, partitionState: "ready" });
        if (!organization) return {};
        const found = members.batch(db, { organizationId: id, userId: { gt: after } });
        // Rows from before the option `tenants` may have duplicates.
        const distinct = found.filter(({ userId }, index) => userId !== found[index - 1]?.userId);
        return { partition: organization.partition, batch: { after, last: found[BATCH_SIZE - 1]?.userId, members: distinct.flatMap((member) => copyOf(db, member)) } };
      },
      compareMembers(db, { batch }) {
        const { former, changed } = compare(db, batch);
        return { hasFormer: former.length > 0, hasChanges: changed.length > 0 };
      },
    },
    writes: {
      scheduleMemberCopy(tx, { partition }) {
        for (const { id } of organizations.find(tx, { partition })) schedule(tx, id);
      },
      dropFormerMembers(tx, { batch }) {
        for (const { id } of compare(tx, batch).former) tx.authTenantMember.delete(id);
      },
      putMembers(tx, { batch }) {
        for (const { id, member } of compare(tx, batch).changed) {
          if (id) tx.authTenantMember.replace(id, member);
          else tx.authTenantMember.insert(member);
        }
      },
    },
  };
}
