// A node that lacks a value of the active application.

import assert from "node:assert/strict";
import { test } from "node:test";
import { dev, dotenv, KEY, mockService, serve, source } from "./actions-support.mjs";

await test("missing variables", async (t) => {
  const service = await mockService(t);
  const { db, url, adminUrl, files } = await dev(t, dotenv(service));
  const othersWork = async () => {
    assert.deepEqual(await db.action("forAnyone"), ["service", null]);
    assert.equal((await fetch(`${url}/v1/p/_/http/page`)).status, 200);
  };

  await t.test("only get() of the missing one fails", async () => {
    files.write(".env", dotenv(service, ""));
    await othersWork();
    const [key, region] = await db.action("tryEach");
    assert.deepEqual([key.code, region], ["missing-variable", "eu"]);
    assert.match(key.message, /needs a value for API_KEY; add NAME=value to .*\.env/);
    await assert.rejects(db.action("settings"), { code: "missing-variable" });
  });

  await t.test("the report names the required and the missing ones", async () => {
    const reported = async () => (await (await fetch(`${adminUrl}/v1/admin/report`)).json()).variables;
    assert.deepEqual(await reported(), { required: ["API_KEY", "SERVICE"], missing: ["API_KEY"] });
    files.write(".env", dotenv(service));
    assert.deepEqual((await reported()).missing, []);
  });

  await t.test("an unreadable value does not fall back to its default", async () => {
    files.write(".env", `${dotenv(service)}REGION=${"x".repeat(17_000)}\n`);
    const [key, region] = await db.action("tryEach");
    assert.equal(key, KEY);
    assert.match(region.message, /REGION exceeds/);
    files.write(".env", `${dotenv(service)}REGION="us\n`);
    assert.match((await db.action("tryEach"))[1].message, /\.env, line 3/);
    await othersWork();
  });
});

// On `flower serve`, because `flower dev` deploys again whenever .env changes.
await test("a rollback needs the values of its bundle", async (t) => {
  const service = await mockService(t);
  const { path, write, flower } = await serve(t, dotenv(service));
  write("plain.js", source("actions-app.js").replace('secret("API_KEY")', 'secret("API_KEY", { optional: true })'));
  write(".env", dotenv(service, ""));
  await flower("deploy", path("plain.js"));
  await assert.rejects(flower("deploy", "--rollback"), /needs a value for API_KEY/);
  write(".env", dotenv(service));
  await flower("deploy", "--rollback");
});
