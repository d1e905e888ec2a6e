// A client that stays open while `flower dev` restarts with an empty database.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../sdk/client/client.js";

const db = connect(process.argv[2]);
const args = { key: "a" };
let watched;

async function expectValue(value) {
  for (let tries = 0; watched !== value && tries < 3_000; tries++) await sleep(20);
  assert.equal(watched, value);
  assert.equal(await db.query("read", args), value);
}

db.watch("read", args, (value) => {
  watched = value;
});
await expectValue(0);
for (let n = 0; n < 20; n++) await db.mutate("bump", args);
await expectValue(20);

console.log("reset");
await once(process.stdin, "data");

await expectValue(0);
await db.mutate("bump", args);
await expectValue(1);
db.close();
