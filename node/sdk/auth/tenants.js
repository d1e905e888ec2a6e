// Gives each organization a partition. Its row says how far that has come, and one job, which is
// scheduled in the transaction that changes the row, takes the next step.

import { action, t, table } from "@flower/sdk";
import { copyJobKey, copyMembers } from "./member-copy.js";

/** @import { Context, Tx } from "@flower/sdk" */
/** @import { Store } from "./adapter.js" */
/** @import { TenantOptions } from "./index.js" */
/** @import { Change, Entity, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/** @typedef {ReturnType<typeof parseTenantOptions>} Settings */

const PREFIX = "org_";
const QUOTAS = ["storedBytes", "fileBytes", "callsPerSecond", "watches"];
/** The request that creates an organization adds its first member within this time, unless it has failed. */
const CREATION_MS = 60_000;
/** A deletion that is later than this may come from a backup, and have been called off since. */
const OVERDUE_MS = 86_400_000;
const PAGE_SIZE = 200;

const isSynchronous = (/** @type {unknown} */ given) => Object.prototype.toString.call(given) === "[object Function]";

/** @param {true | TenantOptions} given */
export function parseTenantOptions(given) {
  const { quota = {}, setup, deleteAfter = 30 * 86_400, invitationPage, existingPartition, members = false, ...rest } = given === true ? {} : given;
  const isLimit = (/** @type {[string, unknown]} */ [name, value]) => QUOTAS.includes(name) && Number.isSafeInteger(value) && Number(value) > 0;
  const problem = [
    Object.keys(rest).length > 0 && "tenants must be true, or { quota, setup, deleteAfter, invitationPage, existingPartition, members }",
    typeof members !== "boolean" && "tenants.members must be true or false",
    !(typeof quota === "object" && Object.entries(quota).every(isLimit)) && `tenants.quota takes positive integers for ${QUOTAS.join(", ")}`,
    [setup, existingPartition].some((given) => given && !isSynchronous(given)) && "tenants.setup and tenants.existingPartition must be synchronous functions",
    !(Number.isInteger(deleteAfter) && deleteAfter >= 0 && deleteAfter <= 366 * 86_400) && "tenants.deleteAfter must be whole seconds, up to a year",
    invitationPage !== undefined && !/^(\/|https?:\/\/)/.test(invitationPage) && "tenants.invitationPage must be a path or a URL",
  ].find(Boolean);
  if (problem) throw new TypeError(`flowerAuth(): ${problem}`);
  return { quota, setup, deleteAfter, invitationPage, existingPartition, members };
}

/**
 * An id is never reused, unlike a slug. `FLOWER_JWT_ESCAPE_PARTITIONS` leaves such a name as it is.
 * @param {string} id
 */
const partitionOf = (id) => `${PREFIX}${id.toLowerCase().replace(/[^a-z0-9]/g, "")}`.slice(0, 63);

/**
 * Compares the organizations with the partitions, and changes nothing.
 * @type {(ctx: Context, store: Store) => Promise<object>}
 */
async function audit(ctx, store) {
  const unclaimed = new Set(await ctx.listPartitions());
  /** @type {Record<string, object[]>} */
  const report = { withoutPartition: [], withoutMembers: [], deletions: [] };
  let cursor;
  do {
    /** @type {Unchecked} */
    const page = await store.read({ op: "tenants", cursor });
    for (const { hasMembers, ...organization } of page.rows) {
      if (!unclaimed.delete(organization.partition) || organization.partitionState === "creating") report.withoutPartition.push(organization);
      if (!hasMembers) report.withoutMembers.push(organization);
      if (organization.deleteAt) report.deletions.push(organization);
    }
    cursor = page.cursor;
  } while (cursor);
  return { ...report, withoutOrganization: [...unclaimed].filter((name) => name.startsWith(PREFIX)) };
}

/**
 * Declares the action that runs the jobs. Without an organization, it returns an audit.
 * @param {Settings} settings
 * @param {(ctx: Context, partition?: string) => Store} storeFor
 */
export function declareTenantAction({ quota, members: hasCopy }, storeFor) {
  /** @type {import("@flower/sdk").Fields} */
  const args = { organization: t.text().optional(), ...(hasCopy && { members: t.bool().optional() }) };
  const definition = { args, internal: true, managesPartitions: true, attempts: 1_000, timeoutMs: 120_000 };
  /** @type {(ctx: Context, args: { organization?: string, members?: boolean }) => Promise<unknown>} */
  const run = async (ctx, { organization: id, members }) => {
    const store = storeFor(ctx);
    /** @type {(args: object) => Promise<Unchecked>} */
    async function writeInBatches(args) {
      const result = await store.write(args);
      return result?.hasMore ? writeInBatches(args) : result;
    }
    if (members) return id === undefined ? store.write({ op: "scheduleMemberCopy", partition: ctx.partition }) : copyMembers((name) => storeFor(ctx, name), id);
    if (id === undefined) return audit(ctx, store);
    const { organization, creator, existing } = await writeInBatches({ op: "beginTenantStep", id });
    if (existing) {
      // This fails unless the partition exists.
      await storeFor(ctx, existing).read({ op: "position" });
      await store.write({ op: "endTenantStep", id, state: "creating", partition: existing });
    } else if (organization?.partitionState === "creating") {
      await ctx.createPartition(organization.partition, { quota });
      await storeFor(ctx, organization.partition).write({ op: "setUpTenant", organization, creator });
      await store.write({ op: "endTenantStep", id, state: "creating" });
    } else if (organization?.partitionState === "deleting") {
      await ctx.deletePartition(organization.partition).catch(async (error) => {
        if (error.code === "forbidden") await store.write({ op: "keepTenant", id });
        throw error;
      });
      await writeInBatches({ op: "endTenantStep", id, state: "deleting" });
    }
    return null;
  };
  return action(definition, Object.assign(run, { [Symbol.for("flower.export")]: "authTenants" }));
}

/**
 * @param {Rows} rows
 * @param {Settings} settings
 * @param {import("@flower/sdk").Action} job
 * @param {import("./deletions.js").Deletions} deletions
 * @returns {Extension}
 */
export function tenantExtension(rows, { setup, deleteAfter, existingPartition, members: hasCopy }, job, deletions) {
  // A tenant's partition has one row here, which commits with its first rows.
  table("authTenant", { organization: t.text() });
  const [organizations, members, users] = ["organization", "member", "user"].map(rows.entities);

  /** @type {(db: Unchecked, id: string) => Entity | undefined} */
  const organizationOf = (db, id) => organizations.find(db, { id })[0];

  /** @type {(tx: Tx, id: string, at?: number) => string} */
  const schedule = (tx, id, at = tx.now) => job.schedule(tx, { organization: id }, { key: id, replace: true, at });

  /** @type {(tx: Tx, id: string) => void} */
  function provision(tx, id) {
    const organization = organizationOf(tx, id);
    if (!organization || ["ready", "deleting"].includes(organization.partitionState)) return;
    organizations.update(tx, organization, { partitionState: "creating" });
    schedule(tx, id);
  }

  /** @type {(tx: Tx, id: string) => void} */
  function beginDeletion(tx, id) {
    if (!organizationOf(tx, id)?.partition) provision(tx, id);
    const organization = organizationOf(tx, id);
    if (!organization) return;
    const deleteAt = organization.deleteAt ?? tx.now + deleteAfter * 1_000;
    organizations.update(tx, organization, { deleteAt });
    if (deletions.endAccessOfAll(tx, organization)) schedule(tx, id);
    else if (organization.partitionState !== "creating") schedule(tx, id, deleteAt);
  }

  /** @type {Record<string, (tx: Tx, change: Change) => void>} */
  const observers = {
    organization(tx, { before, after, origin }) {
      // An administrator has edited the row.
      if (before && after?.deleteAt && after.deleteAt !== before.deleteAt) beginDeletion(tx, after.id);
      if (before || !after || origin.path !== "/organization/create") return;
      organizations.update(tx, after, { partition: partitionOf(after.id), partitionState: "new" });
      schedule(tx, after.id, tx.now + CREATION_MS);
    },
    member(tx, { before, after }) {
      if (!before) return provision(tx, after?.organizationId);
      if (["role", "userId", "organizationId"].every((field) => before[field] === after?.[field])) return;
      const organization = organizationOf(tx, before.organizationId);
      if (organization && organization.partitionState !== "deleting") deletions.endAccess(tx, organization, before.userId);
    },
  };

  return {
    observe: (tx, change) => observers[change.key]?.(tx, change),
    // An organization keeps all its rows until its partition is gone, so that the deletion can be called off.
    retains(tx, { key }, row) {
      if (key === "organization") beginDeletion(tx, String(row.authId));
      return key === "organization";
    },
    reads: {
      /** A user's memberships: the one in the organization `first`, then the newest. */
      memberships(db, { user, first, limit }) {
        const all = members.find(db, { userId: user }).reverse();
        const found = [];
        for (const { organizationId: id, role } of all.sort((a, b) => Number(b.organizationId === first) - Number(a.organizationId === first))) {
          const { partition, partitionState, deleteAt, rowId } = organizationOf(db, id) ?? {};
          const hasCopyFailed = hasCopy && Boolean(job.get(db, copyJobKey(id))?.error);
          if (rowId && !deleteAt && found.push({ id, role, partition, partitionState, hasCopyFailed }) === limit) break;
        }
        return found;
      },
      tenantFields(db, { id }) {
        const { partition = null, partitionState = null, deleteAt = null } = organizationOf(db, id) ?? {};
        return { partition, partitionState, deleteAt };
      },
      tenants(db, { cursor }) {
        const page = db[organizations.table].range().page({ cursor, size: PAGE_SIZE });
        const describe = (/** @type {Entity} */ { id, slug, partition, partitionState, deleteAt }) => {
          return { id, slug, partition, partitionState, deleteAt, hasMembers: members.find(db, { organizationId: id }, 1).length > 0 };
        };
        return { rows: page.rows.map(organizations.of).map(describe), cursor: page.cursor };
      },
    },
    writes: {
      provisionTenant: (tx, { id }) => provision(tx, id),
      beginDeletion: (tx, { id }) => beginDeletion(tx, id),
      /** Returns the organization if its partition must be created or deleted. After this, a deletion cannot be called off. */
      beginTenantStep(tx, { id }) {
        const found = organizationOf(tx, id);
        if (!found) return {};
        if (deletions.continueEndingAccess(tx, found)) return { hasMore: true };
        if (!found.partition) {
          const existing = existingPartition?.(/** @type {Unchecked} */ (found));
          if (existing === "_") throw new TypeError("tenants.existingPartition must not return _");
          if (existing) return { existing };
          found.partition = partitionOf(id);
          organizations.update(tx, found, { partition: found.partition });
        }
        if (found.deleteAt < tx.now - OVERDUE_MS && found.partitionState !== "deleting") {
          found.deleteAt = tx.now + deleteAfter * 1_000;
          organizations.update(tx, found, { deleteAt: found.deleteAt });
          console.warn(`the deletion of organization ${id} is overdue, so its grace period starts again`);
        }
        const { rowId: _, ...organization } = found;
        if (found.partitionState === "new") {
          organizations.remove(tx, found, {});
          return {};
        }
        if (found.deleteAt <= tx.now) {
          organizations.update(tx, found, { partitionState: "deleting" });
          return { organization: { ...organization, partitionState: "deleting" } };
        }
        if (found.deleteAt && found.partitionState !== "creating") schedule(tx, id, found.deleteAt);
        const [member] = members.find(tx, { organizationId: id }, 1);
        const [user] = member ? users.find(tx, { id: member.userId }) : [];
        return { organization, creator: user ? { id: user.id, name: user.name, email: user.email } : null };
      },
      setUpTenant(tx, { organization, creator }) {
        if (tx.authTenant.range().first()) return;
        tx.authTenant.insert({ organization: organization.id });
        if (setup?.(tx, { organization, creator }) instanceof Promise) throw new TypeError("tenants.setup must not be async; schedule an action from it");
      },
      endTenantStep(tx, { id, state, partition }) {
        const organization = organizationOf(tx, id);
        if (!organization || organization.partitionState !== state) return;
        if (state === "deleting") return { hasMore: deletions.purge(tx, organization) };
        organizations.update(tx, organization, { partition: partition ?? organization.partition, partitionState: "ready" }, {});
        if (organization.deleteAt) schedule(tx, id, organization.deleteAt);
      },
      /** The node has refused the deletion, so it can be called off again. */
      keepTenant(tx, { id }) {
        for (const organization of organizations.find(tx, { id })) organizations.update(tx, organization, { partitionState: "ready" });
      },
      /** Returns false if it is too late. */
      cancelDeletion(tx, { id }) {
        const organization = organizationOf(tx, id);
        if (!organization || organization.partitionState === "deleting") return false;
        organizations.update(tx, organization, { deleteAt: null });
        if (organization.partitionState === "ready") job.cancel(tx, id);
        return true;
      },
    },
  };
}
