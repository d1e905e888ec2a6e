// Adds the public paths of crates to src/paths.rs, as calls of the macros in src/lib.rs. In a checkout of a release:
//
//   RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS='-Zunstable-options --output-format=json --document-hidden-items --cfg tokio_unstable' \
//     cargo doc --workspace --no-deps --lib
//
// From 0.6.0 on, repeat that without --document-hidden-items for the crates that flower-server re-exports types from,
// with `-p flower-runtime` and so on in place of --workspace, and pass their files too. See IMPLEMENTATION.
//
// Then, in this checkout:
//
//   node e2e/checks/released-paths/generate.mjs RELEASE/target/doc/flower_{api,cli,engine,load,node,operator,server,store}.json
//
// An argument that ends in .rs is another list, which is merged in the same way.
import { readFileSync, writeFileSync } from "node:fs";
import { List } from "./list.mjs";

const FILE = new URL("src/paths.rs", import.meta.url);
const list = new List();
/** These crates are not offered, so their types count only where another crate re-exports them. */
const IMPLEMENTATION = /^flower_(runtime|raft|group|backup|cluster|actions)$/;

/** @typedef {{ id: number, name: string, attrs: unknown[], visibility: unknown, inner: any }} Item */

/** The items of the current crate, by id. @type {Record<number, Item>} */
let index = {};
/** The paths of the items that the current crate refers to, by id. @type {Record<number, { path: string[] }>} */
let paths = {};
/** The items of the implementation crates, by path. @type {Map<string, { item: Item, index: Record<number, Item> }>} */
const implemented = new Map();
/** The types whose members have been listed. @type {Set<Item>} */
const listed = new Set();

/** @param {string} name */
const identifier = (name) => (["type", "ref", "match", "move", "gen"].includes(name) ? `r#${name}` : name);
/** @param {{ generics?: { params: { kind: object }[] } }} inner */
const isGeneric = (inner) => inner.generics?.params.some(({ kind }) => !("lifetime" in kind));
/** @param {Item} item */
const isOpen = (item) => item.attrs.includes("non_exhaustive");
/** @param {number[]} ids */
const publicItems = (ids) => ids.map((id) => index[id]).filter((item) => item?.visibility === "public");

/**
 * The names that a module exports, with their items if this crate defines them.
 * @param {Item} module
 * @returns {[string, Item | undefined][]}
 */
function exported(module) {
  return publicItems(module.inner.module.items).flatMap((item) => {
    const { use } = item.inner;
    // The names in another crate's module are listed under that crate.
    if (use?.is_glob) return index[use.id] ? exported(index[use.id]) : [];
    return [use ? [use.name, index[use.id]] : [item.name, item]];
  });
}

/**
 * The pattern for the fields of a struct or variant.
 * @param {any} kind
 * @param {boolean} open
 */
function fields(kind, open) {
  const named = kind.plain ?? kind.struct;
  /** @type {(number | null)[]} */
  const ids = named?.fields ?? kind.tuple ?? [];
  const visible = ids.flatMap((id) => (id === null ? [] : [`${identifier(index[id].name)}: _`]));
  const rest = open || named?.has_stripped_fields || ids.includes(null) ? [".."] : [];
  return [...visible, ...rest].join(", ");
}

/**
 * @param {string} path
 * @param {Item} item
 */
function addType(path, item) {
  const type = item.inner.struct ?? item.inner.enum;
  if (!type || isGeneric(type) || listed.has(item)) return;
  listed.add(item);
  if (type.variants) {
    const patterns = type.variants.map((/** @type {number} */ id) => {
      const { name, inner } = index[id];
      const pattern = fields(inner.variant.kind, isOpen(index[id]));
      return inner.variant.kind === "plain" && !pattern ? `E::${name}` : `E::${name} {${pattern}}`;
    });
    if (isOpen(item) || type.has_stripped_variants) patterns.push("_");
    if (patterns.length > 0) list.add(`variants!(${path} { ${patterns.join(" | ")} });`);
  } else {
    const pattern = fields(type.kind, isOpen(item));
    if (pattern !== "..") list.add(`fields!(${path} { ${pattern} });`);
  }
  const names = type.impls
    .map((/** @type {number} */ id) => index[id].inner.impl)
    .filter((/** @type {any} */ impl) => !impl.trait && !isGeneric(impl))
    .flatMap((/** @type {any} */ impl) => publicItems(impl.items))
    .filter((/** @type {Item} */ member) => !isGeneric(member.inner.function ?? {}))
    .map((/** @type {Item} */ member) => identifier(member.name));
  if (names.length > 0) list.add(`members!(${path} { ${names.join(" ")} });`);
}

/**
 * @param {string} path
 * @param {Item} module
 */
function addModule(path, module) {
  // Modules of this name are not offered to other programs.
  const entries = exported(module).filter(([name]) => name !== "internal");
  const names = new Set(entries.map(([name]) => identifier(name)));
  if (names.size > 0) list.add(`items!(${path} { ${[...names].sort().join(" ")} });`);
  for (const [name, item] of entries) {
    if (item?.inner.module) addModule(`${path}::${name}`, item);
    else if (item) addType(`${path}::${name}`, item);
  }
  const own = index;
  for (const { inner } of publicItems(module.inner.module.items)) {
    const found = inner.use && implemented.get(paths[inner.use.id]?.path.join("::"));
    if (!found) continue;
    index = found.index;
    addType(`${path}::${inner.use.name}`, found.item);
    index = own;
  }
}

list.addAll(readFileSync(FILE, "utf8"));
const offered = [];
for (const file of process.argv.slice(2)) {
  const text = readFileSync(file, "utf8");
  if (file.endsWith(".rs")) {
    list.addAll(text);
    continue;
  }
  const crate = JSON.parse(text);
  if (!IMPLEMENTATION.test(crate.index[crate.root].name)) {
    offered.push(crate);
    continue;
  }
  for (const item of Object.values(crate.index)) {
    const path = crate.paths[item.id]?.path.join("::");
    if (path) implemented.set(path, { item, index: crate.index });
  }
}
for (const crate of offered) {
  ({ index, paths } = crate);
  listed.clear();
  addModule(index[crate.root].name, index[crate.root]);
}
writeFileSync(FILE, list.toString());
