// The function runner. A query stays live and shows its cost; a mutation or an action runs once.
/** @import { Callable, Claims, Context, QueryExplained, Values } from "../types.js" */
import { admin, call, mutator, pause, scoped, watch } from "../api.js";
import { callerInputs } from "../caller.js";
import { meter } from "../chart.js";
import { isAdmin } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { editor } from "../form.js";
import { bytes, clip, duration, number } from "../format.js";
import { readItem } from "../reads.js";
import { choose, declared, describe, isOmissible } from "../schema.js";
import { badge, card, code, empty, failure, heading, json, missing, muted, picker } from "../widgets.js";

const ACCESS = { anyone: "open to anyone", users: "open to signed-in users", rule: "open to users by rule" };
/** Measuring runs the query again without the cache, so it is limited to one run in this time. */
const MEASURE_MS = 2000;

/** @type {Map<string, Values>} The last arguments by partition and function, so that they survive a deployment. */
const recent = new Map();

/** @param {Claims | undefined} user */
const userBadge = (user) => user && badge(`as ${clip(user.sub, 40)}`, "accent");

/** @param {Context} context */
export function functions(context) {
  const all = declared(context.manifest.functions).filter(([, { kind, internal }]) => isAdmin() || (kind === "query" && !internal));
  const [queries, mutations] = ["query", "mutation"].map((kind) => all.filter(([, one]) => one.kind === kind));
  /** @type {[string, Callable][]} */
  const actions = declared(context.manifest.actions).flatMap(([name, one]) => (one.endpoint || !isAdmin() ? [] : [[name, { ...one, kind: "action" }]]));
  const runnable = [...queries, ...mutations, ...actions];
  if (runnable.length === 0 && !isAdmin()) return empty("This application has no queries that a reader can run");
  if (runnable.length === 0) return empty("This application has no functions", "Export a ", code("query()"), " or a ", code("mutation()"), ".");
  /** @param {[string, Callable][]} entries */
  const items = (entries) => entries.map(([name]) => ({ name, href: context.link("functions", name) }));
  const chosen = choose(runnable, context.item);
  const list = picker([["Queries", items(queries)], ["Mutations", items(mutations)], ["Actions", items(actions)]], chosen?.[0]);
  return [list, chosen ? runner(context, ...chosen) : missing("function", context.item)];
}

/**
 * @param {Context} context
 * @param {string} name
 * @param {Callable} declaration
 */
function runner(context, name, { kind, args, returns, errors = {}, allow, internal, timeoutMs }) {
  const key = `${context.partition}/${name}`;
  const fields = args?.type === "record" ? args.fields : undefined;
  const form = editor(context, fields, recent.get(key));
  const caller = callerInputs();
  const mutate = mutator(context.partition, name);
  const button = h("button", { class: "primary" }, `Run ${kind}`);
  const status = h("div", { class: "actions" });
  const result = h("div", {}, empty("No result yet", `Run the ${kind} to see its result.`));
  const cost = h("div", { class: "stack" });
  let subscription = new AbortController();
  context.signal.addEventListener("abort", () => subscription.abort());

  /** @param {unknown} error */
  function fail(error) {
    show(status, badge("Failed", "bad"));
    show(result, h("div", { class: "padded" }, failure(error, kind !== "query")));
  }

  /**
   * @param {Values} values
   * @param {Claims | undefined} user
   */
  function query(values, user) {
    const { signal } = subscription;
    // The node measures a query only as the administrator, for whom it may read other rows.
    const measure = user ? () => {} : costMeter(context, { name, args: values }, signal, cost);
    watch(context.partition, { name, args: values, user }, signal, {
      value(value, revision) {
        patch(status, userBadge(user), muted(`Revision ${number(revision)}`), badge("Live", "good"));
        patch(result, json(value));
        measure();
      },
      error(error) {
        fail(error);
        measure();
      },
    });
  }

  /**
   * @param {Values} values
   * @param {Claims | undefined} user
   */
  async function runOnce(values, user) {
    button.disabled = true;
    const begun = performance.now();
    try {
      const { value, revision } = await (kind === "action" ? call(context.partition, "a", name, values, { user, runMs: timeoutMs }) : mutate(values, user));
      const trip = `${duration(performance.now() - begun)} round trip`;
      if (kind === "action") show(status, userBadge(user), muted(trip), badge("Finished", "good"));
      else show(status, userBadge(user), muted(`Revision ${number(revision)} · ${trip}`), badge("Committed", "good"));
      show(result, json(value));
    } finally {
      button.disabled = false;
    }
  }

  async function run() {
    subscription.abort();
    subscription = new AbortController();
    show(status, badge("Running"));
    show(cost);
    try {
      const values = form.read();
      recent.set(key, values);
      await (kind === "query" ? query : runOnce)(values, caller.read());
    } catch (error) {
      fail(error);
    }
  }

  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    if (!button.disabled) run();
  }
  if (kind === "query" && (recent.has(key) || fields?.every(([, type]) => isOmissible(type)))) run();

  const faults = Object.keys(errors).map((fault) => h("code", { class: "chip" }, fault));
  const subtitle = [
    badge(kind, "accent"),
    badge(internal ? "internal" : allow ? ACCESS[allow] : "needs the client token"),
    returns && h("span", {}, "Returns ", h("code", { class: "chip" }, describe(returns))),
    faults.length > 0 && h("span", {}, "Faults ", faults),
  ];
  const none = fields?.length === 0 && muted(`This ${kind} takes no arguments.`);
  const input = card("Arguments", null, h("form", { class: "padded stack", onsubmit }, none || form.element, caller.element, h("div", {}, button)));
  return h(
    "div",
    { class: "content" },
    heading(name, subtitle, h("a", { href: context.link("logs", "", { function: name }) }, "Show its calls")),
    h("div", { class: "columns" }, h("div", { class: "stack" }, input, cost), card("Result", status, result)),
  );
}

/**
 * Returns a function that refreshes the query's cost in `target`.
 * @param {Context} context
 * @param {{ name: string, args: Values }} query
 * @param {AbortSignal} signal
 * @param {HTMLElement} target
 */
function costMeter(context, query, signal, target) {
  let [stale, running] = [false, false];
  return async () => {
    stale = true;
    if (running || !isAdmin()) return;
    running = true;
    while (stale && !signal.aborted) {
      stale = false;
      const cards = await admin(scoped(context.partition, "explain/query"), query).then(
        (explained) => costCards(context, explained),
        (error) => card("Cost", null, h("div", { class: "padded" }, failure(error))),
      );
      if (!signal.aborted) patch(target, cards);
      await pause(MEASURE_MS);
    }
    running = false;
  };
}

/**
 * @param {Context} context
 * @param {QueryExplained} explained
 */
function costCards(context, { problem, micros, budgets, volatile, reads, moreReads }) {
  const meters = budgets.map(({ what, used, limit, setting }) => {
    const bar = meter(what[0].toUpperCase() + what.slice(1), used, limit, what.includes("bytes") ? bytes : number);
    bar.title = setting;
    return bar;
  });
  const summary = [volatile && badge("Never cached", "warn"), muted(`${duration(micros / 1000)} without the cache`)];
  const list = h("ul", { class: "reads padded" }, reads.map((read) => readItem(context, read)));
  return [
    // The result has only a request id, unless the node sends error details to clients.
    problem?.code === "internal" && card("Exception", null, h("pre", { class: "json error" }, problem.detail)),
    budgets.length > 0 && card("Cost", summary, h("div", { class: "meters padded" }, meters)),
    reads.length > 0 && card("Reads", moreReads > 0 && muted(`${number(moreReads)} more are not listed`), list),
  ];
}
