// Short programs with their right values. They run both on a node and in Node.js.
// biome-ignore-all lint/suspicious/noDoubleEquals: the operator is under test
// biome-ignore-all lint/style/useTemplate: so is this one

const errorOf = (run) => {
  try {
    return run();
  } catch (error) {
    return error.name;
  }
};
const instant = (value) => new Date(value).toJSON();

export const CASES = {
  "a closure keeps its index after continue": [
    () => {
      const later = [];
      for (let i = 0; i < 3; i++) {
        later.push(() => i);
        if (i < 2) continue;
        later.push(() => "last");
      }
      return later.map((read) => read());
    },
    [0, 1, 2, "last"],
  ],
  "a closure keeps its constant after an exception": [
    () => {
      const later = [];
      for (const row of [{ to: "ann" }, { to: "bob", bank: {} }]) {
        try {
          const { to } = row;
          later.push(() => to);
          row.bank.checked = true;
        } catch {
          later.push(() => "unchecked");
        }
      }
      return later.map((read) => read());
    },
    ["ann", "unchecked", "bob"],
  ],
  "a joined key is one property": [
    () => {
      const aliases = { nyc: "new york" };
      const cityOf = (city) => {
        const name = city.toLowerCase();
        return aliases[name] ?? name;
      };
      const totals = {};
      for (const city of ["Ulm", "Oslo", "Paris", "Hamburg", "Amsterdam", "Los Angeles", "San Francisco"]) {
        for (let sale = 0; sale < 3; sale++) {
          const key = cityOf(city) + "/" + 2027;
          totals[key] = (totals[key] ?? 0) + 100;
        }
      }
      return Object.values(totals);
    },
    Array(7).fill(300),
  ],
  "long strings are equal however they were built": [
    () =>
      [512, 513, 8193].flatMap((length) => {
        const body = "x".repeat(length);
        const flat = ["#", body].join("");
        return [flat == "#" + body, `#${body}` == flat, !(flat != "#" + body)];
      }),
    Array(9).fill(true),
  ],
  "substitutions and computed keys are converted in order": [
    (list = [3, 1, 2], keys = [2, 1]) => [`${list} sorts as ${list.sort()}`, { [keys]: keys.sort() }],
    ["3,1,2 sorts as 1,2,3", { "2,1": [1, 2] }],
  ],
  "a string spreads into an object": [() => ({ ..."ab" }), { 0: "a", 1: "b" }],
  "a slash after a keyword property or a template divides": [
    (row = { in: 6 }) => (([half] = [row.in / 2], third = `${row.in}` / 3) => [half, third])(),
    [3, 2],
  ],
  "each kind of function has its own constructor": [
    () => {
      const kinds = [() => {}, async () => {}, function* () {}, async function* () {}];
      return kinds.map((kind) => [kind.constructor.name, kinds.filter((other) => other instanceof kind.constructor).length]);
    },
    [["Function", 4], ["AsyncFunction", 1], ["GeneratorFunction", 1], ["AsyncGeneratorFunction", 1]],
  ],
  "RegExp shows the last match": [
    () => {
      /(\d+)-(x)?(\w)/.test("order 42-é or 43-b!");
      /none/.test("a failed match changes nothing");
      return ["$1", "$2", "$3", "$4", "lastMatch", "lastParen", "leftContext", "rightContext", "$_"].map((name) => RegExp[name]);
    },
    ["43", "", "b", "", "43-b", "b", "order 42-é or ", "!", "order 42-é or 43-b!"],
  ],
  "built-ins do not disturb the last match": [
    () => {
      "id 7".replace(/(\d)/g, "");
      return [Date.parse("1 Jan 1970"), structuredClone(new Map()).size, new URL("http://a/?b=c").searchParams.get("b"), RegExp.$1];
    },
    [0, 0, "c", "7"],
  ],
  "a negative BigInt is compared with a number by value": [
    () => [-5n < -0.5, -5n > -1e30, -(2n ** 70n) < -1.5, -5n >= -4.5],
    [true, true, true, false],
  ],
  "a BigInt is compared with a long string exactly": [() => 2n ** 64n < "0".repeat(9000) + "0".repeat(600) + (2n ** 64n + 1n), true],
  "a power of two has its shortest text": [() => [-24, -25, 89].map((n) => String(2 ** n)), ["5.960464477539063e-8", "2.9802322387695312e-8", "6.189700196426902e+26"]],
  "a date is made from an object's primitive value": [
    () => [{ valueOf: () => 123, toString: () => "2027-01-09" }, ["2027-01-09"], Object(5), { [Symbol.toPrimitive]: () => null }].map(instant),
    ["1970-01-01T00:00:00.123Z", "2027-01-09T00:00:00.000Z", "1970-01-01T00:00:00.005Z", "1970-01-01T00:00:00.000Z"],
  ],
  "an invalid field makes a date invalid": [
    () => {
      const date = new Date(0);
      date.setDate(Number.NaN);
      return [date.toJSON(), String(date.getTimezoneOffset()), errorOf(() => Date.UTC(Number.NaN, 1n))];
    },
    [null, "NaN", "TypeError"],
  ],
  "impossible date text is invalid": [
    () => ["2027-02-32 10:30", "2027-01-00", "2027-00-05", "02/32/2027", "2027-13-01", "Sat, 09 Jan 2027 10:30:00 CET"].map(instant),
    Array(6).fill(null),
  ],
  "date text keeps its zone": [
    () => ["Jan 9 2027 GMT+0200", "9 January 2027 EST", "2027-01-09 10:30:00.123456+05:30", "Jan 9, 2027 10:30 PM"].map(instant),
    ["2027-01-08T22:00:00.000Z", "2027-01-09T05:00:00.000Z", "2027-01-09T05:00:00.123Z", "2027-01-09T22:30:00.000Z"],
  ],
  "a date names its zone": [() => String(new Date(0)), "Thu Jan 01 1970 00:00:00 GMT+0000 (Coordinated Universal Time)"],
  "a comparator without 0 keeps the order of ties": [() => ["b1", "a", "b2", "b3"].sort((x, y) => (x[0] < y[0] ? -1 : 1)), ["a", "b1", "b2", "b3"]],
  "flat keeps a subclass and truncates its depth": [
    () => [(class List extends Array {}).of([1]).flat().constructor.name, [[1]].flat(0.5)],
    ["List", [[1]]],
  ],
  "set methods ask a set-like object": [
    () => [...new Set([1, 2, 3]).intersection({ size: Infinity, has: (n) => n % 2 === 1, keys: () => [].values() })],
    [1, 3],
  ],
  "built-ins close only the iterators that they abandon": [
    () => {
      const closed = [];
      const watched = (name, items = [1].values()) => Iterator.from({ next: () => items.next(), return: () => ({ done: closed.push(name) }) });
      for (const kind of [Object, Map]) errorOf(() => kind.groupBy(watched(kind.name), (item) => item.a.b));
      return [[1].values().flatMap(() => watched("inner")).toArray(), closed, Iterator.from({ next: () => ({ done: true, value: 7 }) }).next().value];
    },
    [[1], ["Object", "Map"], 7],
  ],
  "for await waits for its iterator to close": [
    async () => {
      const events = [];
      async function* rows() {
        try {
          yield null;
        } finally {
          events.push(await Promise.resolve().then(() => "closed"));
        }
      }
      try {
        for await (const row of rows()) events.push(row.id);
      } catch {
        events.push("caught");
      }
      return events;
    },
    ["closed", "caught"],
  ],
  "a sealed array keeps its length": [(list = Object.seal([1])) => [Reflect.defineProperty(list, 3, { value: 1 }), list.length], [false, 1]],
  "a shortened array with holes loses its elements": [
    (byId = []) => {
      for (let id = 10; id < 60; id++) byId[id] = id;
      byId.length = 0;
      return Object.keys(byId);
    },
    [],
  ],
  "a symbol is not a string": [() => [() => "a".includes(Symbol()), () => [Symbol(), Symbol()].sort()].map(errorOf), ["TypeError", "TypeError"]],
};

/** Node.js guesses an instant for each of these. */
export const AMBIGUOUS_DATES = ["1", "Jan 9", "Room 12", "0001-01-01 00:00:00", "Mayday 9 2027", "12345"];
