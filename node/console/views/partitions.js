// The partitions that use the most disk, CPU, calls or watches, and their quotas.
/** @import { Context, Partitions, Tenant } from "../types.js" */
import { admin } from "../api.js";
import { meter } from "../chart.js";
import { follow, isAdmin } from "../cluster.js";
import { h, patch } from "../dom.js";
import { bytes, number } from "../format.js";
import { organizationNames } from "../organizations.js";
import { editQuota, isComplete } from "../quota.js";
import { badge, card, empty, failure, heading, muted, table } from "../widgets.js";

const LISTED = 100;
/** Rates change without any write, so the list is reloaded by the clock. */
const RELOAD_MS = 4000;

/** @type {[keyof NonNullable<Tenant["usage"]>, string][]} */
const ORDERS = [
  ["storedBytes", "Most stored data"],
  ["cpuCores", "Most CPU time"],
  ["callsPerSecond", "Most calls"],
  ["watches", "Most watches"],
];

/** @param {Context} context */
export function partitions({ signal }) {
  /** @type {Partitions | undefined} */
  let list;
  /** @type {Map<string, string>} */
  let organizations = new Map();
  const [notice, body] = [h("div"), h("div")];
  const filter = h("input", { type: "search", placeholder: "Filter by name", "aria-label": "Filter by name", oninput: render });
  const order = h("select", { "aria-label": "Order", onchange: render }, ORDERS.map(([, title]) => h("option", {}, title)));
  /** @param {string} name */
  function edit(name) {
    const tenant = list?.partitions.find((one) => one.name === name && isComplete(one));
    if (tenant) editQuota(tenant, reload);
  }
  function render() {
    if (!list) return;
    const [key] = ORDERS[order.selectedIndex];
    const wanted = filter.value.trim().toLowerCase();
    const found = list.partitions.filter(({ name }) => [name, organizations.get(name)].some((text) => text?.toLowerCase().includes(wanted)));
    const sorted = found.toSorted((a, b) => (b.usage?.[key] ?? 0) - (a.usage?.[key] ?? 0));
    const notes = [
      ...list.unavailable.map((group) => badge(`Group ${group} is unavailable`, "bad")),
      found.length > LISTED && muted(`${LISTED} of ${number(found.length)}`),
    ];
    const columns = ["Name", "Group", "Stored data", "Files", "CPU cores", "Calls per second", "Watches", h("span", { class: "hidden" }, "Actions")];
    const rows = sorted.slice(0, LISTED).map((one) => row(one, organizations.get(one.name), edit));
    patch(body, card("Usage", notes, rows.length > 0 ? table(columns, rows) : empty("No partition matches the filter")));
  }
  async function load() {
    list = await admin("partitions");
    patch(notice);
    render();
    if (list) organizations = await organizationNames(list);
    render();
  }
  const reload = follow(signal, load, (error) => patch(notice, failure(error)), () => String(Math.floor(Date.now() / RELOAD_MS)));
  const subtitle = "CPU time and calls are averages over the last minute, on all nodes of the group.";
  return h("div", { class: "content" }, heading("Partitions", subtitle, filter, order), notice, body);
}

/**
 * @param {Tenant} tenant
 * @param {string | undefined} organization
 * @param {(name: string) => void} edit
 */
function row(tenant, organization, edit) {
  const { name, group, state, usage, quota = {} } = tenant;
  const title = organization ? [h("b", {}, organization), h("div", {}, muted(name))] : h("b", {}, name);
  const place = [String(group), " ", state !== "active" && badge(state, "warn")];
  if (!usage) return [title, place, muted("Needs a newer release"), "", "", "", "", ""];
  /** @param {number | undefined} limit */
  const perNode = (limit) => limit !== undefined && muted(` of ${number(limit)} per node`);
  const editable = isAdmin() && name !== "_" && isComplete(tenant);
  return [
    title,
    place,
    usage.storedBytes === undefined ? muted("Being measured") : size("Stored data", usage.storedBytes, quota.storedBytes),
    (usage.fileBytes ?? quota.fileBytes) === undefined ? muted("–") : size("Files", usage.fileBytes ?? 0, quota.fileBytes),
    usage.cpuCores.toFixed(3),
    [number(usage.callsPerSecond), perNode(quota.callsPerSecond)],
    [number(usage.watches), perNode(quota.watches)],
    h("div", { class: "row-actions" }, editable && h("button", { "data-name": name, onclick: () => edit(name) }, "Set quota")),
  ];
}

/**
 * @param {string} label
 * @param {number} used
 * @param {number | undefined} limit
 */
const size = (label, used, limit) => (limit === undefined ? bytes(used) : meter(label, used, limit, bytes, { caption: false }));
