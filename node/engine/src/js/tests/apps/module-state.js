// Changes module state in every way: each kind of state, and each way to free, grow or move a block
// that the loaded bundle had.
import { derived, mutation, t, table } from "@flower/sdk";

/** Returns a function that makes a list of changes, and reports all state before each. */
function holdState() {
  let variable = "none";
  let text = "x".repeat(3000);
  let short = "ab".repeat(2);
  let big = 1n;
  let first;
  let rows = Array.from({ length: 300 }, (_, id) => ({ id, name: `row ${id}` }));
  const list = [0];
  const map = new Map([[0, 0]]);
  const weak = new WeakMap();
  const pattern = /a/g;
  const object = { first: 0 };
  const wide = Object.fromEntries(rows.map(({ name, id }) => [name, id]));
  const bytes = new Uint8Array(2000);
  class Registry {
    static #last;
    name = "registry";
    static swap(next) {
      const last = Registry.#last;
      Registry.#last = next;
      return last;
    }
  }
  const registry = new Registry();
  const numbers = (function* () {
    for (let n = 0; ; n++) yield () => n;
  })();
  numbers.next();
  const changes = [
    (n) => (variable = `secret ${n}`),
    (n) => {
      text += `${n}`.repeat(n);
    },
    (n) => (object[short] = short += n % 10),
    (n) => {
      big *= BigInt(n + 2) ** 9n;
      return String(big);
    },
    (n) => list.push(...Array(n).fill(n)),
    (n) => {
      for (let i = 0; i < n; i++) map.set(`key ${n} ${i}`, i);
      return map.delete(0);
    },
    (n) => [weak.get(object), weak.set(object, n).set({}, object) && 0],
    () => pattern.test("aaaa"),
    (n) => {
      for (let i = 0; i < n; i++) object[`field ${n} ${i}`] = i;
      return delete object.first;
    },
    (n) => {
      for (let i = 0; i < n; i++) delete wide[`row ${i}`];
      wide[`new ${n}`] = n;
    },
    (n) => Object.setPrototypeOf(registry, { inherited: n }).inherited,
    (n) => Object.defineProperty(rows[0] ?? {}, "name", { value: n, enumerable: n % 2 === 0 }),
    (n) => (bytes[n] = 1),
    (n) => {
      rows = rows.slice(n);
    },
    (n) => (first ??= n),
    (n) => Registry.swap(n),
    () => numbers.next().value(),
    (n) => Symbol.keyFor(Symbol.for(`symbol ${n}`)),
    // Enough cycles for the collector to run. One is held only by a loaded object.
    (n) => {
      for (let i = 0; i < 100 * n; i++) {
        const cycle = { list, n: i };
        cycle.self = cycle;
        if (i === 0) registry.held = cycle;
      }
      return registry.held?.self.n;
    },
    (n) => [new URL(`https://example.com/${n}`).pathname, "a".localeCompare("B"), new TextEncoder().encode("é").length],
  ];
  const report = () =>
    JSON.stringify([
      [variable, text.length, short, list.length, map.size, pattern.lastIndex, bytes.indexOf(1), rows.length, rows.at(-1)],
      [Object.keys(object).length, Object.keys(wide).length, registry.inherited, registry.held?.n],
    ]);
  return (plan) => plan.map(([change, n]) => [report(), changes[change % changes.length](n) ?? null]).concat(report());
}

const change = holdState();
const SECRET = [[0, 1]];
const seesSecret = () => change(SECRET)[0][0].includes("secret");

export const step = mutation({ args: { plan: t.json() }, allow: "anyone" }, (_, { plan }) => change(plan));
export const peek = mutation({ allow: "anyone" }, seesSecret);
export const fail = mutation({}, (_, { rejects }) => {
  seesSecret();
  if (rejects) Promise.reject(new Error("unhandled"));
  else throw new Error("thrown");
});
export const allocate = mutation({}, (_, { kib }) => new Uint8Array(kib << 10).length);
export const random = mutation({ allow: "anyone" }, () => crypto.randomUUID());

export function declareDerivedValues() {
  const items = table("items", { plan: t.json() });
  const inner = derived("inner", { n: t.int() }, t.bool(), seesSecret);
  const outer = derived(
    "outer",
    { item: t.id(items) },
    t.json(),
    (db, { item }) => {
      const before = change(db.items.get(item).plan);
      return { before, inner: [1, 2].map((n) => db.get(inner, { n })), after: change([]) };
    },
    { materialize: { each: items } },
  );
  return mutation({}, (tx, { plan }) => {
    const before = change(plan);
    const ids = [1, 2, 3].map(() => tx.items.insert({ plan }));
    return { before, cells: ids.map((item) => tx.get(outer, { item })), after: change([]) };
  });
}
