// The active, staged and previous bundles, and the bundle that each partition runs.
/** @import { Child } from "../dom.js" */
/** @import { Context, Deployed, Deployments, Partitions } from "../types.js" */
import { confirmActivation } from "../activation.js";
import { admin } from "../api.js";
import { meter } from "../chart.js";
import { follow, groups, isAdmin } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { number, shortHash } from "../format.js";
import { badge, card, code, empty, failure, heading, muted, notice, outcome, table } from "../widgets.js";

const LISTED = 200;
/** Starts the warnings among a deployment's changes. */
const WARNING = "warning: ";
const HEADLINES = { Abort: "Aborted; the active bundle is still", Activate: "Started to activate", "Roll back": "Started the rollback to" };

/** @typedef {keyof typeof HEADLINES} Label */

/** @param {Context} context */
export function deployments({ signal }) {
  const [problem, result, bundles, placements] = [h("div"), h("div"), h("div", { class: "stack" }), h("div")];
  /** @param {unknown} error */
  const fail = (error) => show(problem, failure(error));
  async function loadBundles() {
    /** @type {Deployments} */
    const state = await admin("deployments");
    show(problem);
    patch(bundles, notices(state), bundleCard(state, started));
  }
  /** @type {(label: Label, deployed: Deployed) => void} */
  function started(label, { hash, changes }) {
    const tone = changes.some((change) => change.startsWith(WARNING)) ? "warn" : "info";
    show(result, outcome(tone, Date.now(), `${HEADLINES[label]} ${shortHash(hash)}.`, changes.map((change) => h("p", {}, change))));
    reload();
  }
  const reload = follow(signal, loadBundles, fail);
  // The list can be long, so it does not follow every write.
  const version = () => JSON.stringify(groups().map(({ report }) => [report?.deployment?.hash, report?.partitioning]));
  follow(signal, async () => patch(placements, partitionCard(await admin("partitions"))), (error) => show(placements, failure(error)), version);
  const subtitle = h("span", {}, "Deploy a bundle with ", code("flower deploy"), ", or prepare one with ", code("flower deploy --stage"), ".");
  return h("div", { class: "content" }, heading("Deployments", subtitle), problem, result, bundles, placements);
}

const manager = () => groups()[0].report?.deployment?.managedBy;

/** @param {Deployments} state */
const notices = ({ failed, rejection, rollout }) => [
  manager() && notice("info", "ConfigMap ", code(manager()), " manages this application. Change it there."),
  failed && notice("bad", "The backfill of ", code(shortHash(failed.hash)), ` failed: ${failed.why}`),
  rejection && notice("bad", rejection),
  rollout && notice("info", `The named partitions are catching up. Done so far: ${rollout}.`),
];

/**
 * @param {Deployments} state
 * @param {(label: Label, deployed: Deployed) => void} onStart
 */
function bundleCard({ revision, active, previous, pending, rollout, rejection }, onStart) {
  /**
   * A button that deploys a stored bundle, unless there has been another deployment meanwhile.
   * @param {Label} label
   * @param {string} hash
   * @param {string[]} consequences
   */
  function action(label, hash, ...consequences) {
    const onclick = () => confirmActivation({ label, hash, revision, isActive: hash === active, consequences }, (deployed) => onStart(label, deployed));
    // The attributes make `patch` replace the button when its target changes.
    return isAdmin() && h("button", { onclick, disabled: Boolean(manager()), "data-target": `${hash}@${revision}` }, label);
  }
  /**
   * @param {HTMLElement} state
   * @param {string} hash
   * @param {Child} detail
   * @param {Child[]} actions
   */
  const row = (state, hash, detail, ...actions) => [state, h("code", { title: hash }, shortHash(hash)), detail, h("div", { class: "row-actions" }, ...actions)];
  const rows = [];
  if (pending) {
    const { hash, stage, done, total } = pending;
    const ready = rollout ? "Waits for the named partitions" : "Ready to activate";
    const progress = stage === "ready" ? ready : meter("Rows backfilled", done, Math.max(done, total), number, { warn: false });
    rows.push(
      row(
        badge(stage ? "Staged" : "Backfilling", rejection ? "bad" : "warn"),
        hash,
        rejection ? "Rejected by named partitions" : progress,
        active && action("Abort", active, `Bundle ${shortHash(hash)} is discarded, and the active one keeps running.`),
        stage && !rejection && action("Activate", hash, `Bundle ${shortHash(hash)} becomes active as soon as its backfill is complete.`),
      ),
    );
  }
  // A rollout or a rejection concerns the pending bundle, if there is one.
  const isPartial = !pending && (rollout || rejection);
  if (active) rows.push(row(badge("Active", isPartial ? "warn" : "good"), active, isPartial ? "Not active in every partition" : "Serves all calls"));
  if (previous) {
    const consequences = [`Bundle ${shortHash(previous)} becomes active again if the rows match its schema.`];
    if (pending && pending.hash !== previous) consequences.push(`Bundle ${shortHash(pending.hash)} and its backfill are discarded.`);
    rows.push(row(badge("Previous"), previous, muted("Kept for a rollback"), action("Roll back", previous, ...consequences)));
  }
  const none = empty("No application is deployed", "Deploy one with ", code("flower deploy app.js"), ".");
  const columns = ["State", "Bundle", "Detail", h("span", { class: "hidden" }, "Actions")];
  return card("Bundles", revision !== null && muted(`Last changed at revision ${number(revision)}`), rows.length > 0 ? table(columns, rows) : none);
}

/** @param {Partitions} list */
function partitionCard({ partitions, unavailable }) {
  // Failures come first, so that a long list does not hide them.
  const sorted = partitions.toSorted((a, b) => Number(!a.failedBuild) - Number(!b.failedBuild));
  const rows = sorted.slice(0, LISTED).map(({ name, group, state, deployment, failedBuild }) => [
    h("b", {}, name),
    String(group),
    badge(state, state === "active" ? "good" : "warn"),
    h("div", { class: "wrap" }, deployment ? code(shortHash(deployment)) : muted("–"), failedBuild && h("div", { class: "error" }, failedBuild.why)),
  ]);
  const notes = [
    ...unavailable.map((group) => badge(`Group ${group} is unavailable`, "bad")),
    partitions.length > LISTED && muted(`${LISTED} of ${number(partitions.length)}`),
  ];
  return card("Partitions", notes, table(["Name", "Group", "State", "Bundle"], rows));
}
