// Groups, members, their memory and write rate over time, and what they store.
/** @import { Group } from "../cluster.js" */
/** @import { Context, Member, Report } from "../types.js" */
import { lineChart, meter } from "../chart.js";
import { groups, latest, nameOf, onSample, samples, whyStale } from "../cluster.js";
import { h, patch } from "../dom.js";
import { bytes, count, number, shortHash, time } from "../format.js";
import { badge, card, code, heading, muted, stat, table } from "../widgets.js";

/** @param {Context} context */
export function overview({ signal }) {
  const element = h("div", { class: "content" });
  onSample(signal, () => {
    const { cluster } = latest().local.identity;
    const subtitle = cluster ? ["Cluster ", code(cluster)] : "This node has not joined a cluster.";
    patch(element, heading("Overview", subtitle), totals(), groups().map(groupCard));
  });
  return element;
}

function totals() {
  const { at, nodes, local } = latest();
  const all = groups();
  /** @param {(report: Report) => number} value */
  const sum = (value) => all.reduce((total, { report }) => total + (report ? value(report) : 0), 0);
  const resident = nodes.reduce((total, { report }) => total + (report?.footprint.residentBytes ?? 0), 0);
  const hash = all[0].report?.deployment?.hash ?? local.deployment?.hash;
  const ready = `${nodes.filter((node) => node.report?.ready).length} of ${nodes.length}`;
  const silentGroups = all.filter(({ report }) => !report).map(({ id }) => id);
  const silentNodes = nodes.filter(({ report }) => !report).length;
  const partitions = sum((report) => (report.partitioning?.partitions ?? 0) + Number(report.identity.group === 0));
  return h(
    "div",
    { class: "stats" },
    whyStale() ? stat("Nodes ready", "Unknown", `${ready} at ${time(at)}`) : stat("Nodes ready", ready, `in ${count(all.length, "group")}`),
    stat("Stored data", bytes(sum((report) => report.footprint.storedBytes)), [
      `in ${count(partitions, "partition")} `,
      silentGroups.length > 0 && badge(`without group ${silentGroups.join(", ")}`, "bad"),
    ]),
    stat("Memory", bytes(resident), silentNodes > 0 ? ["resident ", badge(`without ${count(silentNodes, "node")}`, "bad")] : "resident, on all nodes"),
    stat("Application", hash ? code(shortHash(hash)) : "None", hash ? "active deployment" : "nothing is deployed"),
  );
}

/**
 * `flower dev` plans for less than its container allows, so the lower limit applies.
 * @param {Report} report
 */
function memoryLimit({ footprint }) {
  const limits = [footprint.limitBytes, footprint.plan?.limitBytes].flatMap((limit) => limit || []);
  return limits.length > 0 ? Math.min(...limits) : undefined;
}

/** @param {Group} group */
function health({ members, leader }) {
  if (whyStale()) return badge("Unknown");
  if (!leader) return badge("No leader", "bad");
  return members.every((member) => member.report?.ready) ? badge("Healthy", "good") : badge("Degraded", "warn");
}

/** @param {Report | undefined} leader */
function backupWarning(leader) {
  const text = leader?.backup?.error ? "Backups are failing" : leader?.backup?.lastDrill?.error && "The restore drill failed";
  return text && h("a", { href: "#/backups" }, badge(text, "bad"));
}

/** @param {Group} group */
function groupCard(group) {
  const { id, members, leader, report } = group;
  return card(
    `Group ${id}`,
    [report && muted(`Term ${report.term} · revision ${number(report.positions.revision)}`), backupWarning(leader), health(group)],
    table(["Node", "Role", "Status", "Lag", "Memory", "Disk"], members.map((member) => memberRow(member, leader))),
    h("div", { class: "charts" }, memoryChart(group), writeChart(id), report && caches(report)),
    report && parts(report),
  );
}

/**
 * The largest tables, indexes and other parts of all the group's partitions.
 * @param {Report} report
 */
function parts({ storage }) {
  if (!storage) return null;
  if (!storage.parts) return h("p", {}, muted("The sizes of the tables are being measured."));
  const total = storage.parts.reduce((sum, part) => sum + part.bytes, 0);
  const rows = storage.parts.map(({ kind, name, rows, bytes: size }) => [
    badge(kind),
    name && code(name),
    kind === "metadata" ? muted("–") : number(rows),
    bytes(size),
    `${number((100 * size) / total)}%`,
  ]);
  return rows.length > 0 && table(["Stored data", "Name", "Rows", "Size", "Share"], rows);
}

/**
 * @param {Member} member
 * @param {Report | undefined} leader
 */
function memberRow(member, leader) {
  const { report, address, error } = member;
  const name = h("b", { title: address }, nameOf(member));
  if (!report) return [name, "", h("div", { class: "wrap" }, badge("Unreachable", "bad"), " ", muted(error)), "", "", ""];
  const { role, ready, notReady, footprint, disk } = report;
  const follower = leader?.followers.find((one) => one.member === report.identity.member);
  const lag = follower?.image
    ? `Snapshot: ${bytes(follower.image.sentBytes)} of ${bytes(follower.image.totalBytes)}`
    : follower && `${number(follower.lagEntries)} ${follower.lagEntries === 1 ? "entry" : "entries"}`;
  const [resident, limit] = [footprint.residentBytes, memoryLimit(report)];
  return [
    name,
    badge(role, role === "leader" ? "accent" : "plain"),
    ready ? badge("Ready", "good") : h("div", { class: "wrap" }, badge("Not ready", "warn"), " ", muted(notReady)),
    lag ?? muted("–"),
    resident !== null && (limit ? meter("Memory", resident, limit, bytes, { caption: false }) : bytes(resident)),
    disk.capacityBytes > 0 && meter("Disk", disk.capacityBytes - disk.freeBytes, disk.capacityBytes, bytes, { caption: false }),
  ];
}

const chartEnd = () => ({ now: latest().at, isStale: whyStale() !== null });

/** @param {Group} group */
function memoryChart({ members }) {
  const series = members.map((member) => ({
    name: nameOf(member),
    points: samples.flatMap(({ at, nodes }) => {
      const value = nodes.find((node) => node.address === member.address)?.report?.footprint.residentBytes;
      return value ? [{ at, value }] : [];
    }),
  }));
  // While pods are resized, each row of the table shows its own limit.
  const limit = Math.max(...members.map(({ report }) => (report && memoryLimit(report)) ?? 0));
  return lineChart({ label: "Resident memory", series, ...chartEnd(), limit, format: bytes });
}

/** @param {number} group */
function writeChart(group) {
  const revisions = samples.flatMap(({ at, nodes }) => {
    const known = nodes.flatMap((node) => (node.group === group && node.report ? [node.report.positions.revision] : []));
    return known.length > 0 ? [{ at, revision: Math.max(...known) }] : [];
  });
  const points = revisions.slice(1).map(({ at, revision }, index) => {
    const before = revisions[index];
    return { at, value: (Math.max(revision - before.revision, 0) * 1000) / Math.max(at - before.at, 1) };
  });
  return lineChart({ label: "Writes per second", series: [{ name: "Revisions", points }], ...chartEnd(), format: number });
}

/** @param {Report} report */
function caches({ footprint, identity }) {
  const { plan } = footprint;
  if (!plan) return null;
  // A full cache is normal.
  const options = { warn: false };
  return h(
    "figure",
    { class: "meters" },
    h("figcaption", {}, `Memory budget of ${identity.name}`),
    meter("Page cache", footprint.pageCacheBytes, plan.pageCacheBytes, bytes, options),
    meter("Value cache", footprint.valueCacheBytes, plan.valueCacheBytes, bytes, options),
    meter("JavaScript", footprint.javascriptBytes, plan.heapsBytes, bytes, options),
    meter("Log tail", footprint.logTailBytes, plan.logBytes / 2, bytes, options),
  );
}
