// An application that uses unique, list and totalled indexes, defaults, unions and dates.
import { derived, mutation, query, t, table } from "@flower/sdk";

const TOTALS = true;
const totals = TOTALS ? { count: true, sum: ["n", "price"] } : {};

table(
  "items",
  {
    group: t.int(),
    code: t.text().optional(),
    tags: t.list(t.text()).default([]),
    n: t.int().default(3),
    price: t.number().optional(),
    at: t.time(),
    mark: t.union(t.int(), t.text(), t.record({ at: t.time(), by: t.text().default("me") })).optional(),
  },
  {
    indexes: {
      byCode: { on: ["group", "code"], unique: true, ...totals },
      byTag: { on: ["group", "tags"], ...totals },
      byTime: ["at"],
    },
  },
);

const always = { materialize: "always" };
const group = { group: t.int() };
const size = derived("size", group, t.int(), (db, key) => db.items.byCode.range(key).count(), always);
const worth = derived("worth", group, t.number(), (db, key) => db.items.byTag.range(key).sum("price"), always);

const nth = (db, at) => db.items.all()[at % db.items.count()]?.id;
const dated = ({ at, stamp, ...row }) => ({
  ...row,
  ...(at === undefined ? {} : { at: new Date(at) }),
  ...(stamp === undefined ? {} : { mark: { at: new Date(stamp) } }),
});

/** Conditions on the same fields, with another group or tag. */
const varied = (where, n) => (typeof where.tags === "string" ? { ...where, tags: "xyz"[n] } : typeof where.group === "number" ? { ...where, group: n } : where);

function rangeOf(db, { index, where, desc, odd, since, others, skip }) {
  let range = index ? db.items[index].range(where) : db.items.range();
  if (index && others) range = db.items[index].merge([where, ...others.map((other) => varied(where, other))]);
  if (since !== undefined) range = db.items.byTime.range({ at: { gte: new Date(since) } });
  if (odd) range = range.filter((row) => row.n % 2 === 1);
  return (desc ? range.desc() : range).skip(skip ?? 0);
}

function pages(range) {
  const first = range.page({ size: 2 });
  const second = first.cursor && range.page({ cursor: first.cursor, size: 1 });
  const pinned = second?.cursor && range.page({ cursor: first.cursor, endCursor: second.cursor, size: 0 });
  const both = second?.cursor && range.page({ endCursor: second.cursor });
  return [first, second, pinned, both].map((page) => page && [page.rows, page.cursor !== null]);
}

const OPS = {
  insert: (tx, { row }) => tx.items.insert(dated(row)),
  patch: (tx, { at, row }) => nth(tx, at) && tx.items.patch(nth(tx, at), dated(row)),
  delete: (tx, { at }) => nth(tx, at) && tx.items.delete(nth(tx, at)),
  read: (db, op) => {
    const range = rangeOf(db, op);
    return [range.count(), range.sum("n"), range.sum("price"), range.take(2).sum("n"), range.first(), pages(range)];
  },
  values: (db) => [0, 1, 2].map((group) => [db.get(size, { group }), db.get(worth, { group })]),
};

function run(db, op) {
  try {
    return OPS[op.op](db, op);
  } catch (error) {
    if (op.caught) return [error.name, error.message];
    throw error;
  }
}

const args = { ops: t.list(t.json()), label: t.text().default("none") };
export const step = mutation({ args }, (tx, { ops, label }) => [label, ops.map((op) => run(tx, op))]);
export const ask = query({ args }, (db, { ops }) => ops.map((op) => run(db, op)));
