// The table browser: live pages of filtered rows.
/** @import { Contents, Page } from "../pages.js" */
/** @import { Context, FieldType, Row, Table } from "../types.js" */
import { remember } from "../address.js";
import { ApiError } from "../api.js";
import { isAdmin } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { rowFilters } from "../filters.js";
import { clip, count, exactTime } from "../format.js";
import { watchPage } from "../pages.js";
import { deleteRow, editRow, insertRow, viewRow } from "../row-dialogs.js";
import { choose, declared, describe, describeIndex, isLoginTable, needsAdmin, unwrap } from "../schema.js";
import { badge, code, empty, failure, heading, inline, missing, muted, pager, picker, table } from "../widgets.js";

/** @param {Context} context */
export function tables(context) {
  const all = declared(context.manifest.tables).filter(([name]) => isAdmin() || !needsAdmin(name));
  const own = all.filter(([name]) => !isLoginTable(context.manifest, name));
  const logins = all.filter(([name]) => isLoginTable(context.manifest, name));
  if (all.length === 0) return empty("This application has no tables", "Declare one with ", code("table()"), ".");
  const chosen = choose([...own, ...logins], context.item);
  /** @param {[string, Table]} entry */
  const item = ([name]) => ({ name, href: context.link("tables", name) });
  const list = picker([["Tables", own.map(item)], ["Login tables", logins.map(item), { isFolded: true }]], chosen?.[0]);
  return [list, chosen ? browser(context, ...chosen) : missing("table", context.item)];
}

/**
 * @param {Context} context
 * @param {string} name
 * @param {Table} schema
 */
function browser(context, name, schema) {
  const [problem, status] = [h("div"), h("div", { class: "actions" })];
  const grid = h("div", { onpointerover: aim, onpointerleave: aim });
  const paused = h("input", { type: "checkbox", onchange: render });
  // A deployment can remove the first table, which an address without a name stands for.
  const pages = pager(subscribe, /** @type {Page[]} */ (history.state?.table === name ? history.state.pages : [{}]));
  const restart = () => pages.reset({});
  const order = h("select", { "aria-label": "Order", onchange: restart }, h("option", { value: "newest" }, "Newest first"), h("option", { value: "oldest" }, "Oldest first"));
  if (context.params.get("order") === "oldest") order.value = "oldest";
  const filters = rowFilters(schema.fields, context.params.getAll("filter"), restart);
  /** @type {Contents | undefined} Absent while the page is not live. */
  let latest;
  /** @type {Contents | undefined} */
  let shown;
  /** Rows stay still while the pointer is on their buttons, so that a click cannot hit a neighbour's. */
  let isAiming = false;
  let subscription = new AbortController();
  context.signal.addEventListener("abort", () => subscription.abort());

  /** @param {Event} event */
  function aim({ target }) {
    isAiming = target instanceof Element && target.closest("td:has(.row-actions)") !== null;
    if (latest !== shown) render();
  }

  function render() {
    if (!latest) return;
    const isFiltered = filters.texts().length > 0;
    if (!shown || !(paused.checked || isAiming)) {
      shown = latest;
      patch(grid, table(columns, shown.rows.map(cells)), shown.rows.length === 0 && noRows(isFiltered, shown.next === null && pages.all.length === 1));
      pages.setNext(shown.next === null ? undefined : { cursor: shown.next });
    }
    const state = paused.checked || shown !== latest ? badge("Paused", "warn") : badge("Live", "good");
    patch(status, state, muted(count(shown.rows.length, "row")), isFiltered && shown.isCutShort && muted("More rows may match; Next continues the search."));
  }

  /** @param {unknown} error */
  function fail(error) {
    // Cursors end with the cluster's peer secret.
    if (error instanceof ApiError && error.problem.code === "invalid-args" && pages.all.length > 1) return restart();
    latest = undefined;
    show(status, badge("Not live", "warn"));
    show(problem, failure(error));
  }

  const save = () => remember({ filter: filters.texts(), order: order.value === "oldest" ? "oldest" : [] }, { table: name, pages: pages.all });

  function subscribe() {
    subscription.abort();
    subscription = new AbortController();
    latest = undefined;
    shown = undefined;
    paused.checked = false;
    show(problem);
    show(grid);
    show(status, badge("Loading"));
    save();
    const page = pages.current();
    let savedEnd = page.end;
    /** @param {Contents} contents */
    function value(contents) {
      // Browsers limit how often the history may change, and a page that has reached its largest size ends anew with each write.
      if (!savedEnd && page.end) save();
      savedEnd = page.end;
      latest = contents;
      show(problem);
      render();
    }
    try {
      const selection = { table: name, where: filters.conditions(), desc: order.value === "newest" };
      watchPage(context.partition, selection, page, subscription.signal, { value, error: fail });
    } catch (error) {
      fail(error);
    }
  }

  /**
   * `patch` keeps a button while its row changes, so the button looks the row up when it is pressed.
   * @param {string} label
   * @param {string} id
   * @param {(row: Row) => void} open
   */
  function action(label, id, open) {
    function onclick() {
      const row = shown?.rows.find((one) => one.id === id);
      if (row) open(row);
      isAiming = false;
      render();
    }
    return h("button", { class: "link", "aria-label": `${label} ${id}`, onclick }, label);
  }

  const columns = [
    "id",
    ...schema.fields.map(([field, type]) => h("span", { title: describe(type) }, field, h("small", {}, clip(describe(type), 24)))),
    h("span", { class: "hidden" }, "Actions"),
  ];
  /** @param {Row} row */
  function cells(row) {
    const values = new Map(Object.entries(row));
    const actions = isAdmin()
      ? [action("Edit", row.id, (row) => editRow(context, name, row)), action("Delete", row.id, (row) => deleteRow(context, name, row))]
      : action("View", row.id, viewRow);
    return [muted(code(row.id)), ...schema.fields.map(([field, type]) => cell(context, unwrap(type), values.get(field))), h("div", { class: "row-actions" }, actions)];
  }

  subscribe();
  const indexes = Object.entries(schema.indexes).map((index) => h("code", { class: "chip" }, describeIndex(index)));
  const insert = isAdmin() && h("button", { class: "primary", onclick: () => insertRow(context, name) }, "New row");
  return h(
    "div",
    { class: "content" },
    heading(name, indexes.length > 0 ? ["Indexes ", ...indexes] : "No indexes", h("label", {}, paused, " Pause"), order, insert),
    filters.element,
    problem,
    h("section", { class: "card grid", "aria-label": "Rows" }, grid, h("footer", {}, status, pages.element)),
  );
}

/**
 * @param {boolean} isFiltered
 * @param {boolean} isOnlyPage
 */
function noRows(isFiltered, isOnlyPage) {
  if (isFiltered) return empty(isOnlyPage ? "No matching rows" : "No matching rows on this page");
  return isOnlyPage ? empty("No rows", "New rows appear here as they are written.") : empty("No rows on this page");
}

/**
 * @param {Context} context
 * @param {FieldType} type
 * @param {unknown} value
 */
function cell({ link }, type, value) {
  if (value === undefined || value === null) return muted(value === null ? "null" : "–");
  if (type.type === "time" && typeof value === "number") return h("span", { title: String(value) }, exactTime(value));
  if (typeof value !== "string" || type.type === "json" || type.type === "union") return inline(value);
  if (type.type === "oneOf") return badge(value);
  if (type.type === "id") return h("a", { href: link("tables", type.table, { filter: `id = ${value}` }) }, code(value));
  return h("span", { title: clip(value, 1000) }, clip(value, 200));
}
