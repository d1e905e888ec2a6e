// One cell of a derived value, between what it reads and the cells that read it.
/** @import { CellExplained, Context, Derived, Row, Values } from "../types.js" */
import { admin, call, scoped } from "../api.js";
import { follow, isAdmin } from "../cluster.js";
import { h, patch, show } from "../dom.js";
import { editor } from "../form.js";
import { number } from "../format.js";
import { cellItem, describeKey, readItem } from "../reads.js";
import { choose, declared, describe } from "../schema.js";
import { parseObject } from "../values.js";
import { badge, card, code, empty, failure, heading, json, missing, muted, picker } from "../widgets.js";

/** A sum can read thousands of rows. */
const LISTED = 200;

/** @param {Context} context */
export function derived(context) {
  if (!isAdmin()) return empty("Only an administrator can inspect derived values");
  const all = declared(context.manifest.derived);
  if (all.length === 0) return empty("This application has no derived values", "Declare one with ", code("derived()"), ".");
  const items = all.map(([name]) => ({ name, href: context.link("derived", name) }));
  const chosen = choose(all, context.item);
  return [picker([["Derived values", items]], chosen?.[0]), chosen ? inspector(context, ...chosen) : missing("derived value", context.item)];
}

/**
 * The key in the address, or else the id of the newest row if that is a complete key.
 * @param {Context} context
 * @param {Derived["key"]} fields
 * @returns {Promise<Values | undefined>}
 */
async function initialKey({ params, partition }, fields) {
  const given = params.get("key");
  if (given) return parseObject(given, "The key in the address");
  const [name, type] = fields[0];
  if (fields.length > 1 || type.type !== "id") return undefined;
  const { value } = await call(partition, "q", "__tables.page", { table: type.table, size: 1, desc: true });
  const [row] = /** @type {{ rows: Row[] }} */ (value).rows;
  return row && { [name]: row.id };
}

/**
 * @param {Context} context
 * @param {string} name
 * @param {Derived} declaration
 */
function inspector(context, name, { key: fields, value, materialize }) {
  const [input, output] = [h("div"), h("div", { class: "stack" })];
  /** @param {unknown} error */
  const fail = (error) => show(output, failure(error));

  /** @param {Values} [key] */
  function open(key) {
    const form = editor(context, fields, key);
    /** @param {Event} event */
    function onsubmit(event) {
      event.preventDefault();
      try {
        const target = context.link("derived", name, { key: JSON.stringify(form.read()) });
        if (target === location.hash) reload?.();
        else location.hash = target;
      } catch (error) {
        fail(error);
      }
    }
    show(input, h("form", { class: "padded stack", onsubmit }, form.element, h("div", {}, h("button", { class: "primary" }, "Inspect"))));
    const load = async () => patch(output, graph(context, await admin(scoped(context.partition, "explain/cell"), { name, key })));
    const reload = key && follow(context.signal, load, fail);
  }
  initialKey(context, fields).then(open, (error) => {
    open();
    fail(error);
  });

  const stored =
    typeof materialize === "object"
      ? `stored for each row of ${materialize.each}`
      : { demand: "stored while a stored cell reads it", always: "stored from its first read" }[materialize];
  const subtitle = [badge(stored), h("span", {}, "Value ", h("code", { class: "chip" }, describe(value)))];
  return h("div", { class: "content" }, heading(name, subtitle), card("Key", null, input), output);
}

/**
 * @param {Context} context
 * @param {CellExplained} cell
 */
function graph(context, { derived: name, key, why, content }) {
  if (!content) return card("Dependencies", null, empty("This cell is not stored", why));
  const { value, error, changed, reads, readers, moreReaders } = content;
  /**
   * @param {string} title
   * @param {HTMLElement[]} items
   * @param {string | false} note
   */
  const column = (title, items, note) =>
    h("div", {}, h("h3", {}, title), h("ul", { class: "reads", "aria-label": title }, items), note && muted(note));
  const arrow = () => h("span", { class: "arrow", "aria-hidden": "true" }, "→");
  const failed = error !== undefined;
  const cell = h("div", { class: "cell" }, h("b", {}, name), failed && badge("Error", "bad"), code(describeKey(key)), json(failed ? error : value));
  const unlisted = reads.length > LISTED && `${number(reads.length - LISTED)} more are not listed.`;
  return card(
    "Dependencies",
    muted(`Last written at revision ${number(changed)}`),
    h(
      "div",
      { class: "graph padded" },
      column("Reads", reads.slice(0, LISTED).map((read) => readItem(context, read)), reads.length === 0 ? "Nothing." : unlisted),
      arrow(),
      h("div", {}, h("h3", {}, "Value"), cell, muted(`Stored because ${why}.`)),
      arrow(),
      column("Read by", readers.map((reader) => cellItem(context, reader)), readers.length === 0 ? "No stored cell." : moreReaders && "More are not listed."),
    ),
  );
}
