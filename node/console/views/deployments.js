// The active, staged and previous bundles, and the bundle that each partition runs.
/** @import { Child } from "../dom.js" */
/** @import { Context, Deployments, Partitions } from "../types.js" */
import { admin } from "../api.js";
import { meter } from "../chart.js";
import { follow, groups, isAdmin } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { number, shortHash } from "../format.js";
import { badge, card, code, dialog, empty, failure, heading, muted, table } from "../widgets.js";

const LISTED = 200;

/** @param {Context} context */
export function deployments({ signal }) {
  const [problem, bundles, placements] = [h("div"), h("div", { class: "stack" }), h("div")];
  /** @param {unknown} error */
  const fail = (error) => show(problem, failure(error));
  async function loadBundles() {
    /** @type {Deployments} */
    const state = await admin("deployments");
    show(problem);
    patch(bundles, notices(state), bundleCard(state, () => reload()));
  }
  const reload = follow(signal, loadBundles, fail);
  // The list can be long, so it does not follow every write.
  const version = () => JSON.stringify(groups().map(({ report }) => [report?.deployment?.hash, report?.partitioning]));
  follow(signal, async () => patch(placements, partitionCard(await admin("partitions"))), (error) => show(placements, failure(error)), version);
  const subtitle = h("span", {}, "Deploy a bundle with ", code("flower deploy"), ", or prepare one with ", code("flower deploy --stage"), ".");
  return h("div", { class: "content" }, heading("Deployments", subtitle), problem, bundles, placements);
}

const manager = () => groups()[0].report?.deployment?.managedBy;

/** @param {Deployments} state */
const notices = ({ failed, rejection, rollout }) => [
  manager() && h("div", { class: "notice" }, "ConfigMap ", code(manager()), " manages this application. Change it there."),
  failed && h("div", { class: "notice bad" }, "The backfill of ", code(shortHash(failed.hash)), ` failed: ${failed.why}`),
  rejection && h("div", { class: "notice bad" }, rejection),
  rollout && h("div", { class: "notice" }, rollout),
];

/**
 * @param {Deployments} state
 * @param {() => void} reload
 */
function bundleCard({ revision, active, previous, pending }, reload) {
  /**
   * A button that deploys a stored bundle, unless there has been another deployment meanwhile.
   * @param {string} label
   * @param {string} hash
   * @param {string} consequence
   */
  function action(label, hash, consequence) {
    const submit = () => admin("deployments/activate", { hash, revision }).then(reload);
    const onclick = () => dialog({ title: `${label}?`, action: label, submit }, h("p", {}, consequence));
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
    rows.push(
      row(
        badge(stage ? "Staged" : "Backfilling", "warn"),
        hash,
        stage === "ready" ? "Ready to activate" : meter("Rows backfilled", done, Math.max(done, total), number, { warn: false }),
        active && action("Abort", active, `Bundle ${shortHash(hash)} is discarded, and the active one keeps running.`),
        stage && action("Activate", hash, `Bundle ${shortHash(hash)} becomes active as soon as its backfill is complete.`),
      ),
    );
  }
  if (active) rows.push(row(badge("Active", "good"), active, "Serves all calls"));
  if (previous) {
    const consequence = `Bundle ${shortHash(previous)} becomes active again if the rows match its schema. Rows are not changed.`;
    rows.push(row(badge("Previous"), previous, muted("Kept for a rollback"), action("Roll back", previous, consequence)));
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
