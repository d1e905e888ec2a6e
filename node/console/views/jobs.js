// Timers, cron schedules and queues, and the jobs of one of them.
/** @import { Context, Job, JobPage, JobSummary } from "../types.js" */
import { remember } from "../address.js";
import { admin, scoped } from "../api.js";
import { follow, isAdmin, latest } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { findFailedJobs } from "../failed-jobs.js";
import { clip, count, number, relative, time } from "../format.js";
import { changeJob, describeJob, isLeased, retryFailed, viewJob } from "../job-dialogs.js";
import { badge, card, code, empty, failure, heading, inline, missing, muted, outcome, pager, table } from "../widgets.js";

const PAGE_SIZE = 50;

/** @param {Context} context */
export function jobs(context) {
  const { partition } = context;
  const [problem, result, summary, title, list, bulk] = [h("div"), h("div"), h("div", { class: "stack" }), h("h2"), h("div"), h("div")];
  /** Each page is the id after which it starts. */
  const pages = pager(() => reload(), /** @type {(string | null)[]} */ ([null]));
  const filter = h("select", { "aria-label": "Filter", onchange }, h("option", { value: "all" }, "All"), h("option", { value: "failed" }, "Failed"));
  if (context.params.get("filter") === "failed") filter.value = "failed";
  const header = h("header", {}, title, h("div", { class: "actions" }, bulk, filter));
  const detail = h("section", { class: "card jobs", "aria-label": "Jobs", hidden: true }, header, list, h("footer", {}, h("span"), pages.element));

  function onchange() {
    remember(filter.value === "failed" ? { filter: "failed" } : {});
    pages.reset(null);
  }

  /** @param {string} text */
  function done(text) {
    show(result, outcome("info", Date.now(), text));
    reload();
  }

  /**
   * @param {JobSummary} owner
   * @param {Job} job
   */
  function jobRow({ name, kind, attempts }, job) {
    const target = { partition, name, id: job.id };
    /** @type {(label: string, onclick: () => void) => HTMLElement} */
    const action = (label, onclick) => h("button", { class: "link", "aria-label": `${label} ${describeJob(target)}`, onclick }, label);
    const retry = job.dueAt === null ? "Retry" : kind === "queue" ? "Deliver now" : "Run now";
    return [
      muted(code(job.id ?? "next run")),
      job.dueAt === null ? badge("failed", "bad") : isLeased(job) ? badge("leased", "accent") : badge("pending"),
      due(job.dueAt),
      `${job.attempts} of ${attempts}`,
      h("div", { class: "wrap" }, job.key === null ? muted("–") : clip(job.key, 60)),
      h("div", { class: "wrap" }, job.payload === null ? muted("–") : inline(job.payload, 60)),
      h("div", { class: "wrap error" }, clip(job.error ?? "", 100)),
      h(
        "div",
        { class: "row-actions" },
        action("View", () => viewJob(target)),
        isAdmin() && action(retry, () => changeJob(retry, "retry", target, done)),
        isAdmin() && job.id && action("Delete", () => changeJob("Delete", "cancel", target, done)),
      ),
    ];
  }

  async function load() {
    /** @type {JobSummary[]} */
    const all = await admin(scoped(partition, "jobs"));
    const chosen = context.item ? all.find(({ name }) => name === context.item) : all[0];
    const rows = all.map((one) => summaryRow(context, one, one === chosen));
    const declarations = card("Declarations", null, table(["Name", "Kind", "Pending", "Failed", "Next due", "Schedule"], rows));
    if (!chosen) {
      show(problem);
      if (all.length > 0) return patch(summary, declarations, missing("timer or queue", context.item));
      return patch(summary, empty("This application has no timers or queues", "Declare one with ", code("timer()"), ", ", code("cron()"), " or ", code("queue()"), "."));
    }
    const { name, failed } = chosen;
    const selection = { name, filter: filter.value, after: pages.current(), limit: PAGE_SIZE };
    /** @type {JobPage} */
    const page = await admin(scoped(partition, "jobs/list"), selection);
    // The user has moved on, and another load follows.
    if (selection.after !== pages.current() || selection.filter !== filter.value) return;
    show(problem);
    patch(summary, declarations);
    detail.hidden = false;
    patch(title, `Jobs of ${name}`);
    const onclick = () => retryFailed({ partition, name }, done);
    patch(bulk, failed > 0 && isAdmin() && h("button", { "aria-label": `Retry failed ${name}`, onclick }, "Retry failed"));
    const columns = ["Id", "State", "Due", "Attempts", "Key", "Payload", "Last error", h("span", { class: "hidden" }, "Actions")];
    const none = empty("No jobs", `${count(chosen.pending, "job")} pending, ${number(failed)} failed.`);
    patch(list, page.jobs.length > 0 ? table(columns, page.jobs.map((job) => jobRow(chosen, job))) : none);
    pages.setNext(page.next ?? undefined);
  }
  // Due times and leases also change without a write.
  const reload = follow(context.signal, load, (error) => show(problem, failure(error)), () => String(latest().at));
  const everywhere = h("button", { onclick: findFailedJobs }, "Find failed jobs in all partitions");
  return h("div", { class: "content" }, heading("Timers and queues", "Pending and failed jobs of the selected partition.", everywhere), problem, result, summary, detail);
}

/** @param {number | null} at */
const due = (at) => (at === null ? muted("–") : h("span", { title: time(at) }, relative(at)));

/**
 * @param {Context} context
 * @param {JobSummary} summary
 * @param {boolean} chosen
 */
const summaryRow = ({ link }, { name, kind, pending, failed, nextDueAt, schedule, timeZone }, chosen) => [
  h("a", { href: link("jobs", name), "aria-current": chosen && "true" }, name),
  badge(kind),
  number(pending),
  failed > 0 ? badge(number(failed), "bad") : "0",
  due(nextDueAt),
  schedule ? [code(schedule), " ", muted(timeZone ?? "UTC")] : muted("–"),
];
