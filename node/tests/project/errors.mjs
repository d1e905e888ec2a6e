// What errors and console output keep on their way to the log.

import assert from "node:assert/strict";
import { test } from "node:test";
import { startDev } from "./dev-cluster.mjs";

const APP = `
import { action, mutation } from "@flower/sdk";

function failure() {
  return new Error("outer", { cause: new AggregateError([Object.assign(new RangeError("inner"), { code: "E1" })], "several") });
}
const cases = {
  misspelt: () => "abc".toUppercase(),
  cause() { throw failure(); },
  long() { throw new Error("x".repeat(9000), { cause: "the reason" }); },
  object() { throw { status: 402 }; },
  printed() {
    const loop = { name: "loop", set: new Set([1n]) };
    loop.self = loop;
    const own = new Error("own");
    own.cause = own;
    console.error(failure());
    console.error({ error: failure() });
    console.log(loop, new Headers({ a: "1" }), new URLSearchParams("b=2"), new Response("", { status: 404 }), /c/g);
    console.log(own);
    console.log("y".repeat(5000));
  },
  many() { for (let n = 0; n < 150; n++) console.log(n); },
};
export const inMutation = mutation((tx, { name }) => cases[name]());
export const inAction = action(async (ctx, { name }) => cases[name]());
`;

test("errors and output are complete, or marked as cut", async (t) => {
  const dev = await startDev(t, APP);
  for (const [method, handler] of [["mutate", "inMutation"], ["action", "inAction"]]) {
    const call = async (name) => {
      await dev.client[method](handler, { name }).catch(() => {});
      const lines = await dev.flower(`logs --no-follow --output json --function ${handler}`);
      const { error, console } = JSON.parse(lines.split("\n").at(-1));
      return { thrown: error?.message, lines: console.map(({ text }) => text) };
    };
    const chain = /Error: outer.*at failure \(.*app\.js:5:.*Caused by: AggregateError: several.*Caused by: RangeError: inner \{.*E1/s;
    assert.match((await call("misspelt")).thrown, /^TypeError: .*toUppercase is not a function\n\s+at misspelt/);
    assert.match((await call("cause")).thrown, chain);
    assert.match((await call("long")).thrown, /x… \(truncated\)\n.*Caused by: the reason$/s);
    assert.match((await call("object")).thrown, /it threw \{"status":402\}/);

    const [direct, nested, values, own, long] = (await call("printed")).lines;
    assert.match(direct, chain);
    assert.match(nested, chain);
    const loop = '{"name":"loop","set":{"Set":["1"]},"self":"(circular)"}';
    assert.equal(values, `${loop} {"Headers":{"a":"1"}} {"URLSearchParams":"b=2"} {"Response":{"status":404,"url":""}} "/c/g"`);
    assert.match(own, /Caused by: Error: own$/);
    assert.match(long, /^y+… \(truncated\)$/);
    assert.deepEqual((await call("many")).lines.slice(99), ["99", "further output of this call is omitted; the limit is 100 lines"]);
  }
});

test("an action that is interrupted does not deny its writes", async (t) => {
  const source = `
    import { action, mutation } from "@flower/sdk";
    export const write = mutation(() => {});
    export const spin = action(async (ctx) => { await ctx.mutation(write).catch(() => {}); for (;;); });`;
  const env = { FLOWER_LIMIT_WALL_MS: "1000", FLOWER_LIMIT_GAS: "1000000" };
  const { client } = await startDev(t, source, { env });
  const { code, message } = await client.action("spin").catch((error) => error);
  assert.equal(code, "budget");
  assert.doesNotMatch(message, /nothing was/);
});
