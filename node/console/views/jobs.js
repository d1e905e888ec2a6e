// Timers, cron schedules and queues, and the jobs of one of them.
/** @import { Context, Job, JobSummary } from "../types.js" */
import { admin, scoped } from "../api.js";
import { follow, isAdmin, latest } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { clip, count, number, relative, time } from "../format.js";
import { badge, card, code, dialog, empty, failure, heading, inline, muted, pager, table } from "../widgets.js";

const PAGE_SIZE = 50;

/** @typedef {"all" | "failed" | { id: string }} Filter */

/** @param {Context} context */
export function jobs(context) {
  const [problem, summary, title, list, bulk] = [h("div"), h("div"), h("h2"), h("div"), h("div")];
  const pages = pager(() => reload());
  const filter = h("select", { "aria-label": "Filter", onchange: pages.reset }, h("option", { value: "all" }, "All"), h("option", { value: "failed" }, "Failed"));
  const header = h("header", {}, title, h("div", { class: "actions" }, bulk, filter));
  const detail = h("section", { class: "card", "aria-label": "Jobs", hidden: true }, header, list, h("footer", {}, h("span"), pages.element));

  /**
   * A button that retries or cancels jobs after a confirmation.
   * @param {string} label
   * @param {"retry" | "cancel"} verb
   * @param {string} name
   * @param {Filter} which
   * @param {string} consequence
   */
  function action(label, verb, name, which, consequence) {
    async function submit() {
      /** @type {{ next: string | null }} */
      let changed = { next: null };
      do changed = await admin(scoped(context.partition, `jobs/${verb}`), { name, filter: which, after: changed.next });
      while (changed.next);
      reload();
    }
    const subject = typeof which === "object" ? `${name} ${which.id}` : name;
    const onclick = () => dialog({ title: `${label}: ${subject}`, action: label, danger: verb === "cancel", submit }, h("p", {}, consequence));
    return isAdmin() && h("button", { class: which !== "failed" && "link", "aria-label": `${label} ${subject}`, onclick }, label);
  }

  /**
   * @param {JobSummary} owner
   * @param {Job} job
   */
  function jobRow({ name, kind, attempts }, job) {
    const which = job.id ? { id: job.id } : "all";
    const leased = job.token !== null && job.dueAt !== null && job.dueAt > Date.now();
    const retry = job.dueAt === null ? "Retry" : kind === "queue" ? "Deliver now" : "Run now";
    return [
      muted(code(job.id ?? "next run")),
      job.dueAt === null ? badge("failed", "bad") : leased ? badge("leased", "accent") : badge("pending"),
      due(job.dueAt),
      `${job.attempts} of ${attempts}`,
      job.key ?? muted("–"),
      job.payload === null ? muted("–") : inline(job.payload),
      h("div", { class: "wrap error", title: job.error ?? "" }, clip(job.error ?? "", 200)),
      h(
        "div",
        { class: "row-actions" },
        action(retry, "retry", name, which, "The job becomes due now, with a full set of attempts."),
        job.id && action("Delete", "cancel", name, which, "The job is deleted. This cannot be undone."),
      ),
    ];
  }

  async function load() {
    /** @type {JobSummary[]} */
    const all = await admin(scoped(context.partition, "jobs"));
    const chosen = all.find(({ name }) => name === context.item) ?? all[0];
    if (!chosen) {
      show(problem);
      return patch(summary, empty("This application has no timers or queues", "Declare one with ", code("timer()"), ", ", code("cron()"), " or ", code("queue()"), "."));
    }
    const { name, failed } = chosen;
    const selection = { name, filter: filter.value, after: pages.cursor(), limit: PAGE_SIZE };
    /** @type {{ jobs: Job[], next: string | null }} */
    const page = await admin(scoped(context.partition, "jobs/list"), selection);
    // The user has moved on, and another load follows.
    if (selection.after !== pages.cursor() || selection.filter !== filter.value) return;
    show(problem);
    const rows = all.map((one) => summaryRow(context, one, one === chosen));
    patch(summary, card("Declarations", null, table(["Name", "Kind", "Pending", "Failed", "Next due", "Schedule"], rows)));
    detail.hidden = false;
    patch(title, `Jobs of ${name}`);
    patch(bulk, failed > 0 && action("Retry failed", "retry", name, "failed", "Every failed job becomes due now, with a full set of attempts."));
    const columns = ["Id", "State", "Due", "Attempts", "Key", "Payload", "Last error", h("span", { class: "hidden" }, "Actions")];
    const none = empty("No jobs", `${count(chosen.pending, "job")} pending, ${number(failed)} failed.`);
    patch(list, page.jobs.length > 0 ? table(columns, page.jobs.map((job) => jobRow(chosen, job))) : none);
    pages.setNext(page.next);
  }
  // Due times and leases also change without a write.
  const reload = follow(context.signal, load, (error) => show(problem, failure(error)), () => String(latest().at));
  return h("div", { class: "content" }, heading("Timers and queues", "Pending and failed jobs of the selected partition."), problem, summary, detail);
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
