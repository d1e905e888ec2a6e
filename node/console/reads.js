// Shows what a query or a derived value has read.
/** @import { CellName, Context, Read, Values } from "./types.js" */
import { h } from "./dom.js";
import { clip } from "./format.js";
import { declared } from "./schema.js";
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
 * @param {Context} context
 * @param {Read} read
 */
export function readItem(context, read) {
  /**
   * @param {string} view
   * @param {Record<string, unknown> | undefined} section
   * @param {string} name
   */
  const linkIn = (view, section, name) => (declared(section).some(([one]) => one === name) ? context.link(view, name) : undefined);
  /** @param {string} name */
  const href = (name) => linkIn("tables", context.manifest.tables, name) ?? linkIn("derived", context.manifest.derived, name);
  if ("cell" in read) return cellItem(context, read.cell);
  if ("row" in read) return item(href(read.row.table), badge("row"), read.row.table, read.row.id);
  if ("rows" in read) return item(href(read.rows.table), badge("scan", "warn"), read.rows.table, "in id order");
  const { table, index, equal, from, after, to, through } = read.entries;
  const bounds = [
    describeKey(equal),
    from && `${after ? ">" : "≥"} ${JSON.stringify(from)}`,
    to && `${through ? "≤" : "<"} ${JSON.stringify(to)}`,
  ];
  return item(href(table), badge("range", "good"), `${table}.${index}`, bounds.filter(Boolean).join(", ") || "all entries");
}
