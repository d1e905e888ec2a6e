// The table browser: live pages of filtered rows, with insert, edit and delete.
/** @import { Context, FieldType, Row, Table, Values } from "../types.js" */
import { call, watch } from "../api.js";
import { isAdmin } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { rowFilters } from "../filters.js";
import { editor } from "../form.js";
import { clip, count, iso, time } from "../format.js";
import { isOrganizationTable } from "../organizations.js";
import { choose, declared, derivedFrom, describe, describeIndex, isLoginTable, unwrap } from "../schema.js";
import { badge, code, dialog, empty, failure, heading, inline, json, muted, pager, picker, table } from "../widgets.js";

const PAGE_SIZE = 50;

/** @param {Context} context */
export function tables(context) {
  const all = declared(context.manifest.tables);
  const own = all.filter(([name]) => !isLoginTable(name));
  const logins = all.filter(([name]) => isAdmin() && isLoginTable(name));
  const chosen = choose([...own, ...logins], context.item);
  if (!chosen) return empty("This application has no tables", "Declare one with ", code("table()"), ".");
  /** @param {[string, Table]} entry */
  const item = ([name]) => ({ name, href: context.link("tables", name) });
  return [picker([["Tables", own.map(item)], ["Login tables", logins.map(item), { isFolded: true }]], chosen[0]), browser(context, ...chosen)];
}

/** @type {(context: Context, name: string, schema: Table) => string} */
function deletionWarning({ manifest }, name, schema) {
  const logins = isLoginTable(name) && manifest.functions.authWrite;
  if (!logins) return "This cannot be undone. Rows that refer to it are kept, unless their field has an onDelete rule.";
  if (!logins.errors?.["follows-edits"]) return "This deletes only the row, and ends no access, because the application has an older @flower/auth. Update that with flower init --sdk-only.";
  if (isOrganizationTable(name, schema)) return "Its members lose their access now. The row stays until deleteAt, and is then deleted with the organization's partition.";
  return "This cannot be undone. Login rows that depend on it, such as a user's sessions, memberships and API keys, are deleted too.";
}

/**
 * @param {Context} context
 * @param {string} name
 * @param {Table} schema
 */
function browser(context, name, schema) {
  const [grid, problem, status] = [h("div"), h("div"), h("div", { class: "actions" })];
  const pages = pager(subscribe);
  const order = h("select", { "aria-label": "Order", onchange: pages.reset }, h("option", {}, "Newest first"), h("option", {}, "Oldest first"));
  const filters = rowFilters(schema.fields, pages.reset);
  /** @type {Row[]} */
  let rows = [];
  let subscription = new AbortController();
  context.signal.addEventListener("abort", () => subscription.abort());

  function subscribe() {
    subscription.abort();
    subscription = new AbortController();
    const where = filters.read();
    const args = { table: name, where, cursor: pages.cursor(), size: PAGE_SIZE, desc: order.selectedIndex === 0 };
    watch(context.partition, { name: "__tables.page", args }, subscription.signal, {
      /** @param {{ rows: Row[], cursor: string | null }} page */
      value(page) {
        rows = page.rows;
        pages.setNext(page.cursor);
        show(problem);
        const unfinished = where.length > 0 && page.cursor !== null && rows.length < PAGE_SIZE;
        const none = where.length > 0 ? empty("No matching rows on this page") : empty("No rows", "New rows appear here as they are written.");
        patch(status, badge("Live", "good"), muted(count(rows.length, "row")), unfinished && muted("More rows may match; Next continues the search."));
        patch(grid, table(columns, rows.map(cells)), rows.length === 0 && none);
      },
      error(error) {
        show(status, badge("Not live", "warn"));
        show(problem, failure(error));
      },
    });
  }

  /** @param {Values} change */
  const write = (change) => call(context.partition, "m", "__tables.write", { table: name, writes: [change] });

  function insert() {
    const form = editor(context, schema.fields);
    dialog({ title: `New row in ${name}`, action: "Insert", submit: () => write({ op: "insert", row: form.read() }) }, form.element);
  }

  /** @param {string} id */
  function edit(id) {
    const opened = fieldsOf(rows.find((row) => row.id === id));
    const form = editor(context, schema.fields, opened);
    const submit = () => write({ op: "patch", id, ...changes(opened, form.read()) });
    const links = derivedFrom(context.manifest, name).map((derived) =>
      h("a", { href: context.link("derived", derived.name, { key: JSON.stringify({ [derived.field]: id }) }) }, derived.name),
    );
    const related = links.length > 0 && h("p", { class: "actions" }, muted("Derived values:"), links);
    dialog({ title: `Row ${id}`, action: "Save", submit }, form.element, related);
  }

  /** @param {string} id */
  function view(id) {
    dialog({ title: `Row ${id}`, action: "Close" }, json(fieldsOf(rows.find((row) => row.id === id))));
  }

  /** @param {string} id */
  function remove(id) {
    const warning = h("p", {}, deletionWarning(context, name, schema));
    dialog({ title: `Delete row ${id}?`, action: "Delete", danger: true, submit: () => write({ op: "delete", id }) }, warning);
  }

  const columns = [
    "id",
    ...schema.fields.map(([field, type]) => h("span", { title: describe(type) }, field, h("small", {}, clip(describe(type), 24)))),
    h("span", { class: "hidden" }, "Actions"),
  ];
  /** @param {Row} row */
  function cells(row) {
    const values = new Map(Object.entries(row));
    return [
      muted(code(row.id)),
      ...schema.fields.map(([field, type]) => cell(unwrap(type), values.get(field))),
      h(
        "div",
        { class: "row-actions" },
        !isAdmin() && h("button", { class: "link", "aria-label": `View ${row.id}`, onclick: () => view(row.id) }, "View"),
        isAdmin() && h("button", { class: "link", "aria-label": `Edit ${row.id}`, onclick: () => edit(row.id) }, "Edit"),
        isAdmin() && h("button", { class: "link", "aria-label": `Delete ${row.id}`, onclick: () => remove(row.id) }, "Delete"),
      ),
    ];
  }

  subscribe();
  const indexes = Object.entries(schema.indexes).map((index) => h("code", { class: "chip" }, describeIndex(index)));
  return h(
    "div",
    { class: "content" },
    heading(name, indexes.length > 0 ? ["Indexes ", ...indexes] : "No indexes", order, isAdmin() && h("button", { class: "primary", onclick: insert }, "New row")),
    filters.element,
    problem,
    h("section", { class: "card grid", "aria-label": "Rows" }, grid, h("footer", {}, status, pages.element)),
  );
}

/**
 * @param {Values} row
 * @returns {Values}
 */
const fieldsOf = (row = {}) => Object.fromEntries(Object.entries(row).filter(([name]) => name !== "id"));

/**
 * The fields that the user changed, so that saving keeps what the application wrote to the others.
 * @param {Values} opened
 * @param {Values} edited
 */
function changes(opened, edited) {
  const changed = Object.entries(edited).filter(([name, value]) => JSON.stringify(opened[name]) !== JSON.stringify(value));
  return { row: Object.fromEntries(changed), remove: Object.keys(opened).filter((name) => edited[name] === undefined) };
}

/**
 * @param {FieldType} type
 * @param {unknown} value
 */
function cell(type, value) {
  if (value === undefined || value === null) return muted(value === null ? "null" : "–");
  if (type.type === "time" && typeof value === "number") return h("span", { title: `${iso(value)} (${value})` }, time(value));
  if (typeof value !== "string" || type.type === "json" || type.type === "union") return inline(value);
  if (type.type === "oneOf") return badge(value);
  return type.type === "id" ? code(value) : h("span", { title: clip(value, 1000) }, clip(value, 200));
}
