// Prints the public paths of crates as calls of the macros in src/lib.rs. In a checkout of a release:
//
//   RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS='-Zunstable-options --output-format=json --document-hidden-items --cfg tokio_unstable' \
//     cargo doc --workspace --no-deps --lib
//   node generate.mjs target/doc/flower_{api,cli,engine,load,node,operator,server,store}.json > src/COMMIT.rs
import { readFileSync } from "node:fs";

/** @typedef {{ id: number, name: string, attrs: unknown[], visibility: unknown, inner: any }} Item */

/** The items of the current crate, by id. @type {Record<number, Item>} */
let index = {};
/** The types whose members have been printed. @type {Set<number>} */
const printed = new Set();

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
function printType(path, item) {
  const type = item.inner.struct ?? item.inner.enum;
  if (!type || isGeneric(type) || printed.has(item.id)) return;
  printed.add(item.id);
  if (type.variants) {
    const patterns = type.variants.map((/** @type {number} */ id) => {
      const { name, inner } = index[id];
      const pattern = fields(inner.variant.kind, isOpen(index[id]));
      return inner.variant.kind === "plain" && !pattern ? `E::${name}` : `E::${name} {${pattern}}`;
    });
    if (isOpen(item) || type.has_stripped_variants) patterns.push("_");
    if (patterns.length > 0) console.log(`variants!(${path} { ${patterns.join(" | ")} });`);
  } else {
    const pattern = fields(type.kind, isOpen(item));
    if (pattern !== "..") console.log(`fields!(${path} { ${pattern} });`);
  }
  const names = type.impls
    .map((/** @type {number} */ id) => index[id].inner.impl)
    .filter((/** @type {any} */ impl) => !impl.trait && !isGeneric(impl))
    .flatMap((/** @type {any} */ impl) => publicItems(impl.items))
    .filter((/** @type {Item} */ member) => !isGeneric(member.inner.function ?? {}))
    .map((/** @type {Item} */ member) => identifier(member.name));
  if (names.length > 0) console.log(`members!(${path} { ${names.join(" ")} });`);
}

/**
 * @param {string} path
 * @param {Item} module
 */
function printModule(path, module) {
  // Modules of this name are not offered to other programs.
  const entries = exported(module).filter(([name]) => name !== "internal");
  const names = new Set(entries.map(([name]) => identifier(name)));
  if (names.size > 0) console.log(`items!(${path} { ${[...names].sort().join(" ")} });`);
  for (const [name, item] of entries) {
    if (item?.inner.module) printModule(`${path}::${name}`, item);
    else if (item) printType(`${path}::${name}`, item);
  }
}

console.log("// Written by generate.mjs from a released commit. Never remove a name.");
for (const file of process.argv.slice(2)) {
  const crate = JSON.parse(readFileSync(file, "utf8"));
  index = crate.index;
  printed.clear();
  printModule(index[crate.root].name, index[crate.root]);
}
