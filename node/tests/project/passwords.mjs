// ctx.hashPassword and ctx.verifyPassword, against the Argon2 of @noble/hashes, better-auth and libxcrypt.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { project, start } from "./project.mjs";

const APP = `
import { action } from "@flower/sdk";

const attempt = (call) => call.catch(({ name, code, message }) => ({ error: code ?? name, message }));
export const hash = action((ctx, { password }) => attempt(ctx.hashPassword(password)));
export const verify = action(async (ctx, { password, hashes }) => {
  const results = [];
  for (const hash of hashes) results.push(await attempt(ctx.verifyPassword(password, hash)));
  return results;
});
// Ends at the first refusal, which cancels the rest.
export const flood = action((ctx, { hash }) => attempt(Promise.all(Array.from({ length: 16 }, () => ctx.verifyPassword("x", hash)))));
export const ping = action(() => "pong");
`;

/** By password, from libxcrypt's crypt(3). */
const BCRYPT = {
  secret: "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW",
  "ﬁnal pässword": "$2y$05$abcdefghijklmnopqrstuutaFhoHnMMspBGMY.KyXcbRc5/BhirSu",
  ["x".repeat(80)]: "$2a$04$abcdefghijklmnopqrstuubzadhGtS2zEF.gu0yd0opP6cVzb.e0i",
};

const base64 = (bytes) => Buffer.from(bytes).toString("base64").replaceAll("=", "");

test("passwords", async (t) => {
  const files = project(t, { "app.js": APP });
  const { argon2id } = await import(createRequire(files.path("app.js")).resolve("@noble/hashes/argon2.js"));
  const phc = (password, salt, { m, t, p }) => `$argon2id$v=19$m=${m},t=${t},p=${p}$${base64(salt)}$${base64(argon2id(password, salt, { m, t, p }))}`;
  const cheap = phc("secret", Buffer.from("sixteen byte salt"), { m: 16, t: 2, p: 2 });
  const app = await start(files.path("app.js"));
  t.after(app.stop);
  const verify = (password, ...hashes) => app.client.action("verify", { password, hashes });

  await t.test("hashes are salted, and agree with another implementation", async () => {
    const password = "pässword 🔑";
    const [first, second] = await Promise.all([0, 1].map(() => app.client.action("hash", { password })));
    assert.notEqual(first, second);
    assert.equal(first, phc(password, Buffer.from(first.split("$")[4], "base64"), { m: 7168, t: 5, p: 1 }));
    assert.deepEqual(await verify(password, first, cheap), [true, false]);
    assert.deepEqual(await verify("secret", first, cheap), [false, true]);
  });

  await t.test("imported bcrypt and scrypt hashes are verified", async () => {
    const { hashPassword } = await import(createRequire(files.path("app.js")).resolve("better-auth/crypto"));
    const scrypt = await hashPassword("ﬁnal pässword");
    const hashes = [...Object.values(BCRYPT), scrypt];
    assert.deepEqual(await verify("secret", ...hashes), [true, false, false, false]);
    assert.deepEqual(await verify("ﬁnal pässword", ...hashes), [false, true, false, true]);
    assert.deepEqual(await verify("final pässword", ...hashes), [false, false, false, true]);
    assert.deepEqual(await verify("x".repeat(80), hashes[2]), [true]);
    const refused = [...["$2x$04", "$2b$03", "$2b$15"].map((start) => start + BCRYPT.secret.slice(6)), scrypt.slice(2), scrypt.slice(0, -2), ":"];
    for (const { error } of await verify("secret", ...refused)) assert.equal(error, "invalid-hash");
  });

  await t.test("invalid and costly input is refused, and never quoted", async () => {
    const changes = [["argon2id", "argon2i"], ["v=19$", ""], ["m=16,", ""], ["m=16", "m=4194304"], ["t=2", "t=4294967295"], ["m=16,t=2,p=2", "m=800,t=2,p=100"], [/\$[^$]*$/, ""]];
    const hashes = ["", "hunter2", "$2b$10$abcdefghijklmnopqrstuv", ...changes.map((change) => cheap.replace(...change))];
    for (const [index, { error, message }] of (await verify("secret", ...hashes)).entries()) {
      assert.equal(error, "invalid-hash", hashes[index]);
      assert.doesNotMatch(message, /hunter2/);
    }
    assert.match((await verify("secret", cheap.replace("m=16,t=2", "m=131072,t=1")))[0].message, /needs 131072 KiB of memory/);
    assert.equal((await verify("secret", null))[0].error, "TypeError");
    assert.equal((await app.client.action("hash", { password: 7 })).error, "TypeError");
    assert.equal((await app.client.action("hash", { password: "x".repeat(4_097) })).error, "RangeError");
  });

  await t.test("fuzz: a changed hash never matches, and never fails the node", async () => {
    let seed = 48;
    const below = (limit) => {
      seed = (seed * 48_271) % 2_147_483_647;
      return seed % limit;
    };
    const junk = ["", "$", ",", "=", "0", "9", "A", "é", "\0", "m=", ",p=1", "99999999999"];
    const valid = [cheap, BCRYPT.secret];
    const hashes = Array.from({ length: 900 }, (_, n) => {
      // A scrypt hash that is still well-formed takes long.
      const hash = n < 20 ? `${"0".repeat(32)}:${"0".repeat(128)}` : valid[n % 2];
      const at = below(hash.length);
      return hash.slice(0, at) + junk[below(junk.length)] + hash.slice(at + below(3));
    });
    const results = await verify("secret", ...hashes);
    for (const [index, result] of results.entries()) {
      assert.ok(result === valid.includes(hashes[index]) || result.error === "invalid-hash", `${hashes[index]}: ${JSON.stringify(result)}`);
    }
    assert.ok(results.includes(false) && results.some(({ error }) => error));
  });

  await t.test("a partition's flood is refused, and leaves the queue and the action threads to others", async () => {
    const busy = await app.createPartition("busy");
    // 96 operations, each as slow as the limits allow, for a share of 64.
    const floods = Array.from({ length: 6 }, () => busy.action("flood", { hash: cheap.replace("m=16,t=2", "m=64,t=4096") }));
    assert.equal((await Promise.race(floods)).error, "overloaded");
    assert.equal(await busy.action("ping"), "pong");
    await app.stop();
    await Promise.allSettled(floods);
  });
});
