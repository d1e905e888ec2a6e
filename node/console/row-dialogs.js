// The dialogs that show, insert, edit and delete a row.
/** @import { Context, Row, Values } from "./types.js" */
import { mutator } from "./api.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { editor } from "./form.js";
import { isOrganizationTable } from "./organizations.js";
import { derivedFrom, isLoginTable } from "./schema.js";
import { json, muted } from "./widgets.js";

/** @param {Row} row */
const fieldsOf = ({ id: _, ...fields }) => /** @type {Values} */ (fields);

/**
 * Each dialog has its own writer, so that pressing its button again cannot repeat a write.
 * @param {Context} context
 * @param {string} table
 */
function writer({ partition }, table) {
  const mutate = mutator(partition, "__tables.write");
  return (/** @type {Values} */ write) => mutate({ table, writes: [write] });
}

/** @param {Row} row */
export const viewRow = (row) => dialog({ title: `Row ${row.id}`, action: "Close" }, json(fieldsOf(row)));

/**
 * @param {Context} context
 * @param {string} table
 */
export function insertRow(context, table) {
  const form = editor(context, context.manifest.tables[table].fields);
  const write = writer(context, table);
  dialog({ title: `New row in ${table}`, action: "Insert", submit: () => write({ op: "insert", row: form.read() }) }, form.element);
}

/**
 * @param {Context} context
 * @param {string} table
 * @param {Row} row
 */
export function editRow(context, table, row) {
  const opened = fieldsOf(row);
  const form = editor(context, context.manifest.tables[table].fields, opened, { isStored: true });
  const write = writer(context, table);
  const submit = () => write({ op: "patch", id: row.id, ...changes(opened, form.read()) });
  const links = derivedFrom(context.manifest, table).map(({ name, field }) =>
    h("a", { href: context.link("derived", name, { key: JSON.stringify({ [field]: row.id }) }) }, name),
  );
  const related = links.length > 0 && h("p", { class: "actions" }, muted("Derived values:"), links);
  dialog({ title: `Row ${row.id}`, action: "Save", submit }, form.element, related);
}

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
 * @param {Context} context
 * @param {string} table
 * @param {Row} row
 */
export function deleteRow(context, table, row) {
  const write = writer(context, table);
  const submit = () => write({ op: "delete", id: row.id });
  dialog({ title: `Delete row ${row.id}?`, action: "Delete", danger: true, submit }, json(fieldsOf(row)), h("p", {}, deletionWarning(context, table)));
}

/** @type {(context: Context, table: string) => string} */
function deletionWarning({ manifest }, table) {
  if (!isLoginTable(manifest, table)) return "This cannot be undone. Rows that refer to it are kept, unless their field has an onDelete rule.";
  if (!manifest.functions.authWrite.errors?.["follows-edits"]) return "This deletes only the row, and ends no access, because the application has an older @flower/auth. Update that with flower init --sdk-only.";
  if (isOrganizationTable(table, manifest.tables[table])) return "Its members lose their access now. The row stays until deleteAt, and is then deleted with the organization's partition.";
  return "This cannot be undone. Login rows that depend on it, such as a user's sessions, memberships and API keys, are deleted too.";
}
