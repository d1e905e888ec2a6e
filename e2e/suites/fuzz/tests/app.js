import { derived, mutation, query, t, table } from "@flower/sdk";

table("values", { value: t.json() });
table(
  "notes",
  { text: t.text(), n: t.int(0, 9) },
  { indexes: { byN: ["n", "text"] } },
);
const size = derived(
  "size",
  { n: t.int() },
  t.int(),
  (db, key) => db.notes.byN.range(key).count(),
  { materialize: "always", index: "byValue" },
);

export const add = mutation({ args: { n: t.int(0, 9) } }, (tx, { n }) => {
  tx.notes.insert({ text: "note", n });
  return tx.get(size, { n });
});
export const list = query((db) => [...db.notes.byN.range(), ...db.size.byValue.range()]);

const anything = { args: { value: t.json() } };
export const echo = query(anything, (_, { value }) => value);
export const store = mutation(anything, (tx, { value }) => {
  return tx.values.get(tx.values.insert({ value })).value;
});

// Builds a value from bytes, including values that JSON cannot hold.
function decode(bytes) {
  let at = 0;
  const byte = () => bytes[at++] ?? 0;
  const times = (make) => Array.from({ length: byte() % 6 }, make);
  const text = () => String.fromCharCode(...times(() => (byte() << 8) | byte()));
  const key = () => ["toJSON", "__proto__", "length", "0", "4294967295", "é"][byte()] ?? text();
  const made = [];
  const define = (descriptor) => Object.defineProperty(Object(value()), key(), descriptor);
  const constant = (result) => () => result;
  const kinds = [
    () => null,
    () => undefined,
    () => byte() > 127,
    () => (byte() - 128) * 2 ** (byte() - 128),
    () => [NaN, Infinity, -0, 2 ** 53, 1e21, 1n, Symbol.iterator][byte() % 7],
    text,
    () => text().repeat(byte()) + text().repeat(byte()),
    () => times(value),
    () => Object.assign(Array(byte()), times(value)),
    () => Object.fromEntries(times(() => [key(), value()])),
    () => define({ value: value(), enumerable: byte() > 63, configurable: true }),
    () => define({ get: constant(value()), enumerable: true, configurable: true }),
    () => constant(value()),
    () => new Proxy(Object(value()), {}),
    () => Object.setPrototypeOf(Object(value()), Object(value())),
    () => Object.freeze(value()),
    () => new Date(byte() * 2 ** byte()),
    () => new [Map, Set, Error, Uint8Array][byte() % 4](),
    () => made[byte() % made.length],
  ];
  function value() {
    const result = kinds[byte() % kinds.length]();
    made.push(result);
    return result;
  }
  return value();
}

const program = { args: { bytes: t.list(t.int(0, 255)) } };
export const build = query(program, (_, { bytes }) => decode(bytes));
// A result has U+FFFD for an unpaired surrogate, which is the only kind that JSON.stringify escapes.
const wellFormed = (json) => json.replace(/\\(\\|ud[89a-f]..)/g, (all, rest) => (rest === "\\" ? all : "\ufffd"));
export const stringify = query(program, (_, { bytes }) => wellFormed(JSON.stringify(decode(bytes)) ?? "null"));
