// Compares `crypto.subtle` in an action with that of Node.js.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { source } from "./actions-support.mjs";
import { project, start } from "./project.mjs";
import { seeded } from "./search-model.mjs";
import * as uses from "./web-crypto.js";

const APP = `
import { action, t } from "@flower/sdk";
import * as jose from "jose";
import * as uses from "./web-crypto.js";

const args = { name: t.text(), input: t.json().optional() };
export const run = action({ args, timeoutMs: 300_000 }, (_, { name, input }) => (name.endsWith("Tokens") ? uses[name](jose, input) : uses[name](input)));
`;

test("crypto.subtle", async (t) => {
  const { path } = project(t, { "app.js": APP, "web-crypto.js": source("web-crypto.js") });
  const jose = await import(createRequire(path("app.js")).resolve("jose"));
  const app = await start(path("app.js"), { env: { FLOWER_LIMIT_WALL_MS: "60000" } });
  t.after(app.stop);
  const run = (name, input) => app.client.action("run", { name, input });
  const [ours, theirs] = [await run("generatePairs"), await uses.generatePairs()];

  for (const use of [uses.ciphers, uses.derivations, uses.wrappings, uses.lengths, uses.mistakes]) {
    await t.test(`agrees with Node.js on ${use.name}`, async () => assert.deepEqual(await run(use.name), await use()));
  }

  await t.test("exchanges key pairs with Node.js in every format", async () => {
    const shapes = (pairs) => pairs.map(({ described, privates, publics }) => [described, Object.keys(privates), Object.keys(publics)]);
    assert.deepEqual(shapes(ours), shapes(theirs));
    const [first, second] = [await run("usePairs", [ours, theirs]), await run("usePairs", [theirs, ours])];
    assert.deepEqual([first, second], [await uses.usePairs([ours, theirs]), await uses.usePairs([theirs, ours])]);
    for (const [at, { signature }] of ours.entries()) {
      assert.deepEqual(first[at].used, signature ? [true, false] : second[at].used);
      assert.deepEqual(first[at].used, second[at].used);
    }
  });

  await t.test("refuses what it does not support, and what would take too long", async () => {
    assert.deepEqual([...new Set(await run("unsupported"))], ["NotSupportedError"]);
  });

  await t.test("still imports half of a pair with the usages of both", async () => {
    assert.deepEqual(await run("usagesOfBoth", theirs[4].privates.jwk), ["sign"]);
  });

  await t.test("lets jose exchange signed and encrypted tokens with Node.js", async () => {
    const expected = [...uses.SIGNATURES, ...uses.ENCRYPTIONS].map(() => "ann");
    assert.deepEqual(await uses.openTokens(jose, await run("issueTokens")), expected);
    assert.deepEqual(await run("openTokens", await uses.issueTokens(jose)), expected);
  });

  await t.test("fuzz: a damaged key is refused, or is the key that Node.js finds", async () => {
    const random = seeded(48);
    function damage(text, encoding) {
      const bytes = [...Buffer.from(text, encoding)];
      // Most of the structure is near the start.
      bytes.splice(random(Math.min(bytes.length, [40, 2_000][random(2)])), [1, 1, 0, 9][random(4)], ...(random(5) > 0 ? [random(256)] : []));
      return Buffer.from(bytes).toString(encoding);
    }
    function damageJwk(jwk) {
      const members = Object.keys(jwk).filter((name) => typeof jwk[name] === "string");
      const name = members[random(members.length)];
      return { ...jwk, [name]: [undefined, "", "AA", 7][random(12)] ?? (random(8) > 0 ? damage(jwk[name], "base64url") : undefined) };
    }
    const cases = Array.from({ length: 450 }, () => {
      const at = random(theirs.length);
      const formats = [...Object.entries(theirs[at].privates), ...Object.entries(theirs[at].publics)];
      const [format, data] = formats[random(formats.length)];
      return { at, format, data: format === "jwk" ? damageJwk(data) : damage(data, "hex") };
    });
    const results = await run("importAll", cases);
    const accepted = cases.filter((_, at) => typeof results[at] !== "string");
    assert.ok(accepted.length > 10 && accepted.length < 300, `${accepted.length} keys were accepted`);
    for (const name of results.filter((one) => typeof one === "string")) assert.match(name, /^(Data|NotSupported|Syntax)Error$/);
    // The remaining members of a private RSA key are computed again.
    const essence = ({ dp, dq, qi, ...members }) => members;
    const keys = results.filter((one) => typeof one !== "string");
    for (const [at, found] of (await uses.importAll(accepted)).entries()) {
      if (typeof found !== "string") assert.deepEqual(essence(keys[at]), essence(found), JSON.stringify(accepted[at]));
    }
  });
});
