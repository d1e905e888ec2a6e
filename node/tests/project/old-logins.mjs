// An application with the @flower/auth of 0.6.0, on this release's node.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { test } from "node:test";
import { browser } from "../../sdk/auth/testing.js";
import { connect } from "../../sdk/client/client.js";
import { project, start } from "./project.mjs";

const APP = `import { flowerAuth } from "@flower/auth";
import { action, query, t } from "@flower/sdk";
import { organization } from "better-auth/plugins/organization";

export const plan = query({}, () => "free");
export const { auth, authRead, authWrite, authMail, authTenants } = flowerAuth({
  emailAndPassword: { enabled: true },
  plugins: [organization()],
  tenants: {},
  claims: async (ctx) => ({ plan: await ctx.query(plan) }),
});
export const me = query({ allow: "users" }, (db) => db.caller.claims.plan);
export const echo = query({ allow: "users" }, (db, { text }) => text);
export const relay = action({ allow: "users" }, (ctx) => ctx.query(plan));`;

test("users sign in, and whatever fails says what to write", async (t) => {
  const files = project(t, { "app.js": APP });
  const [folder, repository] = [files.path("node_modules/@flower/auth"), new URL("../../..", import.meta.url)];
  mkdirSync(folder);
  execFileSync("tar", ["-x", "-C", folder], { input: execFileSync("git", ["archive", "c5342e0e:node/sdk/auth"], { cwd: repository }) });
  const app = await start(files.path("app.js"));
  t.after(app.stop);

  const ann = browser(app);
  await ann.signUp({ email: "ann@example.com" });
  await ann.call("/organization/create", { name: "Acme", slug: "acme" });
  await app.advance(0);
  const [{ partition }] = await ann.call("/organization/list");
  const db = connect(app.url, { userToken: ann.userToken, partition });
  t.after(() => db.close());
  assert.equal(await db.query("me"), "free");
  await assert.rejects(db.query("echo", { text: "a" }), /args: \{ text: /);
  await assert.rejects(db.action("relay"), /pass ctx.asService/);

  const report = files.run(`FLOWER_ADMIN_URL=${app.adminUrl} flower check --deployed`, 1);
  assert.deepEqual(report.match(/error: \S+ \w+/g), ["error: app.js:13: echo", "error: app.js:14: relay"]);
  assert.match(report, /an old @flower\/auth.*flower init --sdk-only/);
});
