// Shows what a query or a derived value has read.
/** @import { CellName, Context, Entries, Read, Table, Values } from "./types.js" */
import { h } from "./dom.js";
import { clip } from "./format.js";
import { declared, unwrap } from "./schema.js";
import { print } from "./values.js";
import { badge, code } from "./widgets.js";

/** @param {Values} values */
export const describeKey = (values) =>
  Object.entries(values).map(([name, value]) => `${name}: ${clip(JSON.stringify(value), 80)}`).join(", ");

/**
 * @param {string | undefined} href
 * @param {HTMLElement} kind
 * @param {string} name
 * @param {string} detail
 */
const item = (href, kind, name, detail) => h("li", {}, h("a", { href }, kind, h("b", {}, name), code(detail)));

/**
 * A list item that links to a cell.
 * @param {Context} context
 * @param {CellName} cell
 */
export const cellItem = ({ link }, { derived, key }) =>
  item(link("derived", derived, { key: JSON.stringify(key) }), badge("derived", "accent"), derived, describeKey(key));

/**
 * The filters of the table browser that select the rows of an index range. Of a bound on several fields, they keep the first.
 * @param {Table} table
 * @param {Entries} entries
 */
function rangeFilters({ fields, indexes }, { index, equal, from = [], after, to = [], through }) {
  const types = new Map(fields);
  /** @type {(field: string, operator: string, value: unknown) => string[]} */
  function filter(field, operator, value) {
    const type = unwrap(types.get(field) ?? { type: "text" });
    if (value === undefined) return [];
    if (value === null) return operator === "=" ? [`${field} is absent`] : [];
    if (type.type === "list") return operator === "=" ? [`${field} contains ${print(unwrap(type.item), value)}`] : [];
    return [`${field} ${operator} ${print(type, value)}`];
  }
  const bounded = indexes[index]?.on.find((field) => !Object.hasOwn(equal, field)) ?? "id";
  return [
    ...Object.entries(equal).flatMap(([field, value]) => filter(field, "=", value)),
    ...filter(bounded, after && from.length === 1 ? ">" : "≥", from[0]),
    ...filter(bounded, through || to.length > 1 ? "≤" : "<", to[0]),
  ];
}

/**
 * @param {Context} context
 * @param {Read} read
 */
export function readItem(context, read) {
  const { manifest, link } = context;
  /** @type {(name: string, filters?: (table: Table) => string[]) => string | undefined} */
  function href(name, filters = () => []) {
    const table = new Map(declared(manifest.tables)).get(name);
    if (table) return link("tables", name, { filter: filters(table) });
    return new Map(declared(manifest.derived)).has(name) ? link("derived", name) : undefined;
  }
  if ("cell" in read) return cellItem(context, read.cell);
  if ("row" in read) return item(href(read.row.table, () => [`id = ${read.row.id}`]), badge("row"), read.row.table, read.row.id);
  if ("rows" in read) return item(href(read.rows.table), badge("scan", "warn"), read.rows.table, "in id order");
  const { table, index, equal, from, after, to, through } = read.entries;
  const bounds = [
    describeKey(equal),
    from && `${after ? ">" : "≥"} ${JSON.stringify(from)}`,
    to && `${through ? "≤" : "<"} ${JSON.stringify(to)}`,
  ];
  const rows = href(table, (schema) => rangeFilters(schema, read.entries));
  return item(rows, badge("range", "good"), `${table}.${index}`, bounds.filter(Boolean).join(", ") || "all entries");
}
