// The dialog that changes a partition's quota, as `flower partition quota` does.
/** @import { Partitions, Quota, Tenant } from "./types.js" */
import { admin } from "./api.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";

/** @type {Record<string, number>} */
const UNITS = { Gi: 2 ** 30, Mi: 2 ** 20, Ki: 2 ** 10 };

const SIZE = {
  pattern: /^(\d+)\s*(?:([KMG]i)B?)?$/,
  expected: "a whole number of bytes with an optional Ki, Mi or Gi suffix",
  placeholder: "Unlimited, or a size such as 500Mi",
  /** @param {number} value */
  print(value) {
    const [suffix, unit] = Object.entries(UNITS).find(([, unit]) => value > 0 && value % unit === 0) ?? ["", 1];
    return `${value / unit}${suffix}`;
  },
};
const COUNT = { pattern: /^(\d+)$/, expected: "a whole number", placeholder: "Unlimited", print: String };

/** @type {{ key: keyof Quota, label: string, kind: typeof SIZE }[]} */
const LIMITS = [
  { key: "storedBytes", label: "Stored data", kind: SIZE },
  { key: "fileBytes", label: "Files", kind: SIZE },
  { key: "callsPerSecond", label: "Calls per second on each node", kind: COUNT },
  { key: "watches", label: "Watches on each node", kind: COUNT },
];

/**
 * Whether the entry has the partition's data and quota. One that is moving has an entry in each of its groups.
 * @param {Tenant} tenant
 */
export const isComplete = ({ state }) => state !== "incoming" && state !== "removing";

/** @param {string} name */
async function currentQuota(name) {
  /** @type {Partitions} */
  const { partitions } = await admin("partitions");
  const tenant = partitions.find((one) => one.name === name && isComplete(one));
  if (!tenant) throw new Error(`Partition ${name} is deleted, moving or in an unavailable group.`);
  return tenant.quota ?? {};
}

/**
 * @param {(typeof LIMITS)[number]} limit
 * @param {Quota} quota
 */
function limitField({ key, label, kind }, quota) {
  const original = quota[key] === undefined ? "" : kind.print(quota[key]);
  const input = h("input", { id: `quota-${key}`, placeholder: kind.placeholder, value: original, autocomplete: "off" });
  return {
    element: h("div", { class: "field" }, h("label", { for: input.id }, label), input),
    /** @returns {[keyof Quota, number | undefined][]} Nothing if the input is unchanged. */
    change() {
      const text = input.value.trim();
      if (text === original) return [];
      if (text === "") return [[key, undefined]];
      const [, digits, suffix] = kind.pattern.exec(text) ?? [];
      const value = Number(digits) * (UNITS[suffix] ?? 1);
      if (!Number.isSafeInteger(value)) throw new Error(`${label}: enter ${kind.expected}, below 2^53, or nothing for no limit.`);
      return [[key, value]];
    },
  };
}

/**
 * @param {Tenant} tenant
 * @param {() => void} onSave
 */
export function editQuota({ name, quota = {} }, onSave) {
  const fields = LIMITS.map((limit) => limitField(limit, quota));
  async function submit() {
    const changes = Object.fromEntries(fields.flatMap((field) => field.change()));
    // The route replaces all limits but that on files, and someone else may have changed one meanwhile.
    const { fileBytes, ...others } = { ...(await currentQuota(name)), ...changes };
    if (Object.keys(changes).some((key) => key !== "fileBytes")) await admin("partitions/quota", { name, ...others });
    if ("fileBytes" in changes) await admin("partitions/file-quota", { name, fileBytes });
    onSave();
  }
  dialog({ title: `Quota of ${name}`, action: "Save", submit }, h("div", { class: "editor" }, fields.map(({ element }) => element)));
}
