// The recent calls on all nodes, with their console output and errors.
/** @import { Context, LoggedCall, LogPage } from "../types.js" */
import { admin, pause } from "../api.js";
import { h, patch, show } from "../dom.js";
import { count, duration, iso, number } from "../format.js";
import { badge, code, empty, failure, heading, muted } from "../widgets.js";

/** Nodes keep successful calls only for a few seconds after a request. */
const POLL_MS = 500;
const SHOWN_CALLS = 500;

/** @param {Context} context */
export function logs({ partition, params, signal }) {
  /** @type {(label: string, placeholder: string, value: string) => HTMLInputElement} */
  const input = (label, placeholder, value) => h("input", { "aria-label": label, placeholder, value, autocomplete: "off", spellcheck: "false" });
  const name = input("Only this function", "All functions", params.get("function") ?? "");
  const tenant = input("Only this partition", "All partitions", partition === "_" ? "" : partition);
  const failed = h("input", { type: "checkbox" });
  const frozen = h("input", { type: "checkbox" });
  const output = h("div", { class: "log" });
  let reading = new AbortController();
  signal.addEventListener("abort", () => reading.abort());

  function restart() {
    reading.abort();
    reading = new AbortController();
    frozen.checked = false;
    const filter = { function: name.value.trim(), partition: tenant.value.trim(), failed: failed.checked ? "true" : "" };
    const query = new URLSearchParams(Object.entries(filter).filter(([, value]) => value));
    stream(output, query, () => frozen.checked, reading.signal);
  }
  restart();
  const filters = h("div", { class: "actions", onchange: restart }, name, tenant, h("label", {}, failed, " Only failures"));
  const subtitle = "Calls on all nodes, newest first. Earlier calls are listed if they failed, printed or were slow.";
  return h("div", { class: "content" }, heading("Logs", subtitle, filters, h("label", {}, frozen, " Pause")), output);
}

/**
 * Shows the calls that match `query` in `target` until `signal` aborts.
 * @param {HTMLElement} target
 * @param {URLSearchParams} query
 * @param {() => boolean} isPaused While true, calls are collected but not shown.
 * @param {AbortSignal} signal
 */
async function stream(target, query, isPaused, signal) {
  const [problem, none, list, status] = [h("div"), h("div"), h("ul"), h("div", { class: "actions" })];
  show(target, problem, h("section", { class: "card grid", "aria-label": "Calls" }, h("div", {}, list, none), h("footer", {}, status)));
  /** @type {LoggedCall[]} Oldest first. */
  let unshown = [];
  let missed = 0;
  while (!signal.aborted) {
    try {
      /** @type {LogPage} */
      const page = await admin(`logs?${query}`);
      query.set("cursor", page.cursor);
      missed += page.dropped;
      unshown = [...unshown, ...page.calls].slice(-SHOWN_CALLS);
      if (!isPaused()) list.prepend(...unshown.splice(0).reverse().map(entry));
      for (const old of Array.from(list.children).slice(SHOWN_CALLS)) old.remove();
      patch(none, list.children.length === 0 && empty("No calls", "Matching calls appear here as they end."));
      patch(problem, page.unreachable.map((node) => h("div", { class: "notice bad" }, `Cannot read the calls of ${node}`)));
      patch(
        status,
        isPaused() ? badge("Paused", "warn") : badge("Live", "good"),
        muted(count(list.children.length, "call")),
        missed > 0 && badge(`Missed ${number(missed)}; narrow the filter`, "warn"),
      );
    } catch (error) {
      patch(status, badge("Not live", "warn"));
      patch(problem, failure(error));
    }
    await pause(POLL_MS);
  }
}

/** @param {LoggedCall} call */
function entry({ atMs, partition, kind, function: name, error, cached, durationMs, rowsRead, rowsWritten, user, node, requestId, traceId, console: lines }) {
  const cost = cached ? "cached" : `${duration(durationMs)} · ${count(rowsRead, "row")}${rowsWritten ? ` · ${rowsWritten} written` : ""}`;
  const origin = [user && `user ${user}`, node, requestId && `request ${requestId}`, traceId && `trace ${traceId}`].filter(Boolean).join(" · ");
  return h(
    "li",
    {},
    h(
      "div",
      { class: "actions" },
      h("code", { class: "muted", title: iso(atMs) }, iso(atMs).slice(11)),
      code(partition),
      badge(kind),
      h("b", {}, name),
      error ? badge(error.code, "bad") : badge("ok", "good"),
      muted(cost),
      h("small", {}, origin),
    ),
    lines.map(({ level, text }) => h("pre", {}, muted(`${level}: `), text)),
    error && h("pre", { class: "error" }, error.message),
  );
}
