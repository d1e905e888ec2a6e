// A bank for the tests of `flower export --tables`.

import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { project } from "./project.mjs";

/** Text that a loader could change or reject. */
export const TEXTS = ['say "hi"', "C:\\new\\table\\", "\\.", "\n\\.\n", "\\N", "a\r\nb\tc,d", "\x01\x02", "\\u0000", "\\\0", "a\0b", "é🌸\u2028", ""];
export const EXPORTED_TEXTS = TEXTS.map((text) => text.replaceAll("\0", "\ufffd"));

/** An application whose accounts keep their money in `field`. */
const bank = (field, fields, more) => `
import { migration, mutation, t, table } from "@flower/sdk";
const accounts = table("accounts", { ${fields} });
table("notes", { text: t.text() });
table("notesArchive", { text: t.text() });
export const open = mutation((tx, { count, texts }) => {
  for (const text of texts) tx.notes.insert({ text });
  tx.notesArchive.insert({ text: "not chosen" });
  for (let n = 0; n < count; n++) tx.accounts.insert({ ${field}: 100 });
});
export const transfer = mutation((tx) => {
  const from = tx.accounts.range().first();
  const to = tx.accounts.range().desc().first();
  tx.accounts.patch(from.id, { ${field}: from.${field} - 1 });
  tx.accounts.patch(to.id, { ${field}: to.${field} + 1 });
});
${more}`;

export const original = (more = "") => bank("cents", "cents: t.int()", more);
export const renamed = (more = "") => bank("balance", 'balance: t.int().renamedFrom("cents"), openedAt: t.time().default(0)', more);

/** An empty directory, whose path has no spaces. */
export function workspace(t) {
  const root = project(t, {}, { packages: false }).path("..");
  const read = (file) => readFileSync(join(root, file), "utf8");
  return {
    root,
    entries: (directory = "") => readdirSync(join(root, directory)).sort(),
    manifest: (directory) => JSON.parse(read(`${directory}/manifest.json`)),
    lines: (file) => read(file).split("\n").slice(0, -1).map((line) => JSON.parse(line)),
  };
}
