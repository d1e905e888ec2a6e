// client.d.ts is written by hand: it names what client.js has, and nothing else.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import * as client from "../../sdk/client/client.js";

const text = readFileSync(new URL("../../sdk/client/client.d.ts", import.meta.url), "utf8");
const declared = text.replaceAll(/\/\*\*.*?\*\//gs, "");

const sorted = (names) => [...names].sort();

/** Members of an interface or a class, with those of the interface that it extends. */
function members(name) {
  const found = declared.match(
    new RegExp(`^export (?:interface|class) ${name}(?:<[^>]*>)?(?: extends (\\w+))? \\{\\n(.*?)^\\}`, "ms"),
  );
  assert.ok(found, `client.d.ts declares no ${name}`);
  const [, above, body] = found;
  const own = [...body.matchAll(/^ {2}(?:readonly )?(\w+)(?=[?:<(])/gm)].map(([, member]) => member);
  return sorted([...own, ...(above && above !== "Error" ? members(above) : [])]);
}

/** Which options a call looks at. */
function looked(call) {
  const names = new Set();
  call(new Proxy({}, { get: (_, name) => void names.add(name) }));
  return sorted(names);
}

const exported = [...declared.matchAll(/^export (?:function|class|const) (\w+)/gm)];
// One that is overloaded is declared more than once.
const names = new Set(exported.map(([, name]) => name));
assert.deepEqual(sorted(names), sorted(Object.keys(client)));

const fetch = () => new Promise(() => {});
const db = client.connect("http://node", { fetch });
const methods = Object.getOwnPropertyNames(Object.getPrototypeOf(db));
const own = [...methods.filter((name) => name !== "constructor"), ...Object.keys(db)];
assert.deepEqual(members("Client"), sorted(own));

const nothing = () => {};
const options = {
  Options: (given) => client.connect("http://node", given),
  QueryOptions: (given) => db.query("q", {}, given),
  MutateOptions: (given) => db.mutate("m", {}, given),
  ActionOptions: (given) => db.action("a", {}, given),
  WorkOptions: (given) => db.work("q", nothing, given),
  WatchOptions: (given) => db.watch("q", {}, nothing, given),
};
for (const [name, call] of Object.entries(options)) {
  assert.deepEqual(members(name), looked(call), name);
}

const inherited = Object.getOwnPropertyNames(new Error("", { cause: 1 }));
const fields = Object.keys(new client.FlowerError("")).filter((name) => !inherited.includes(name));
assert.deepEqual(members("FlowerError"), sorted(fields.filter((name) => name !== "name")));
process.exit(0);
