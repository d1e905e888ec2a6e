// The names of the organizations that `@flower/auth` has given partitions.
/** @import { Deployment, Partitions, Table, Values } from "./types.js" */
import { admin, call, scoped } from "./api.js";
import { isAdmin } from "./cluster.js";
import { clip } from "./format.js";
import { needsAdmin } from "./schema.js";

const PAGE_SIZE = 200;
const MAX_PAGES = 50;

/** @type {{ partitions: string, names: Promise<Map<string, string>> } | undefined} */
let cached;

/** @type {(name: string, table: Table) => boolean} */
export const isOrganizationTable = (name, { fields }) => needsAdmin(name) && fields.some(([field]) => field === "partitionState");

async function load() {
  /** @type {Deployment | null} */
  const deployment = await admin(scoped("_", "deployment"));
  const [table] = Object.entries(deployment?.manifest.tables ?? {}).find((entry) => isOrganizationTable(...entry)) ?? [];
  /** @type {Map<string, string>} */
  const names = new Map();
  /** @type {string | null | undefined} */
  let cursor;
  for (let pages = 0; table && cursor !== null && pages < MAX_PAGES; pages++) {
    const { value } = await call("_", "q", "__tables.page", { table, cursor, size: PAGE_SIZE });
    const page = /** @type {{ rows: Values[], cursor: string | null }} */ (value);
    for (const { partition, name, slug } of page.rows) if (partition) names.set(String(partition), clip(String(name ?? slug ?? ""), 60));
    cursor = page.cursor;
  }
  return names;
}

/**
 * The names by partition; none for a reader, or while group 0 is down. Reading rows is audited, so
 * they are read again only when the partitions change.
 * @param {Partitions} list
 * @returns {Promise<Map<string, string>>}
 */
export async function organizationNames(list) {
  if (!isAdmin() || list.unavailable.includes(0) || list.partitions.every(({ name }) => name === "_")) return new Map();
  const partitions = list.partitions.map(({ name }) => name).join();
  if (cached?.partitions !== partitions) cached = { partitions, names: load() };
  return cached.names.catch(() => {
    cached = undefined;
    return new Map();
  });
}
