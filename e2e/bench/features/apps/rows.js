// The rows of all applications here.
import { mutation, t } from "@flower/sdk";

const WORDS = "tea coffee sugar flour rice salt pepper honey butter cheese".split(" ");

export const fields = { sku: t.text(), name: t.text(), group: t.int(), cents: t.int() };

/** @param {number} i */
export const row = (i) => ({ sku: `S${(i * 7919) % 1_000_003}`, name: `${WORDS[i % 10]} ${WORDS[((i * 7) >> 3) % 10]} pack w${i}`, group: i % 500, cents: i });

export const fill = mutation({ args: { table: t.text(), n: t.int(), from: t.int() } }, (tx, { table, n, from }) => {
  for (let i = from; i < from + n; i++) tx[table].insert(row(i));
});

/** @type {(body: (db: any, i: number, args: any) => unknown) => (db: any, args: any) => void} */
export const loop = (body) => (db, args) => {
  for (let i = 0; i < args.n; i++) body(db, i, args);
};
