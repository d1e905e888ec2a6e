// The tracker example on `flower dev` with two groups. tracker/cluster.test.mjs runs it on Kubernetes.
import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { eventually, startDev } from "./support.mjs";
import { BOARD_CHECKS } from "./tracker/board.mjs";
import { startChat } from "./tracker/chat.mjs";
import { startMail } from "./tracker/mail.mjs";
import { ENDING_CHECKS, JOINING_CHECKS } from "./tracker/membership.mjs";
import { OUTAGE_CHECKS } from "./tracker/outages.mjs";
import { buildProject } from "./tracker/project.mjs";
import { startProvider } from "./tracker/provider.mjs";
import { runScenario, SECRETS, step } from "./tracker/scenario.mjs";
import { startModel } from "./tracker/summary.mjs";
import { button, startVisitors } from "./tracker/users.mjs";

/** Teams that exist before the current release is deployed, one in each group. */
const EARLIER = ["hooli", "initech"];

test("tracker", async (t) => {
  const [{ cwd, run }, provider, chat, mail] = await Promise.all([buildProject(), startProvider(t), startChat(t), startMail(t)]);
  const model = await startModel(t);
  const settings = { OIDC_ISSUER: provider.issuer, NOTIFY_URL: chat.url, ...model.settings };
  function configure(values) {
    const lines = Object.entries(Object.assign(settings, values)).map(([name, value]) => `${name}=${value}\n`);
    writeFileSync(join(cwd, ".env"), lines.join(""));
  }
  configure({ ...SECRETS, OIDC_CLIENT_SECRET: provider.clientSecret, MAIL_URL: mail.url, MAIL_TOKEN: mail.token });
  const entry = join(cwd, "app/index.ts");
  const current = readFileSync(entry);
  copyFileSync(new URL("tracker/earlier.js", import.meta.url), entry);
  const { url, adminUrl, nodes, stop } = await startDev("app/index.ts", { cwd, groups: 2 });
  t.after(stop);
  const flower = (...args) => run("env", `FLOWER_URL=${url}`, `FLOWER_ADMIN_URL=${adminUrl}`, "flower", ...args);
  const visitors = await startVisitors(t, url, mail);

  await step(t, "a deployment renames a field in every partition, and keeps the earlier rows", async () => {
    for (const [group, team] of EARLIER.entries()) {
      await flower("partition", "create", team, `--group=${group}`);
      await flower("call", "add", JSON.stringify({ title: "Old", body: `Printers at ${team}` }), `--partition=${team}`);
    }
    writeFileSync(entry, current);
    for (const team of EARLIER) {
      const found = await eventually(() => flower("query", "issues", '{"search": "printer"}', `--partition=${team}`));
      const { rows } = JSON.parse(found);
      assert.deepEqual(rows.map(({ description, comments, attachments }) => [description, comments, attachments]), [[`Printers at ${team}`, 1, 0]]);
      const comments = await flower("query", "comments", JSON.stringify({ issue: rows[0].id }), `--partition=${team}`);
      assert.deepEqual(JSON.parse(comments).rows.map(({ text }) => text), [" "]);
    }
    await flower("migrations", "--wait");
  });

  const nodeUrls = () => nodes().map((node) => node.url);
  const site = { url, nodeUrls, flower, visitors, chat, mail, model, setSecrets: configure, patiently: eventually };
  const { alice, bob } = await runScenario(t, site);

  // The page behaves alike on any cluster, so these checks run only here. Each builds on those before it.
  const team = { alice, bob };
  for (const [name, check] of Object.entries({ ...JOINING_CHECKS, ...BOARD_CHECKS, ...OUTAGE_CHECKS, ...ENDING_CHECKS })) {
    await step(t, name, () => check(site, team));
  }

  await step(t, "without a provider, the page offers only passwords", async () => {
    configure({ OIDC_ISSUER: "" });
    const page = await visitors.visit();
    await button(page, "Sign in").waitFor();
    assert.equal(await button(page, "Single sign-on").count(), 0);
  });
  assert.deepEqual(visitors.errors(), []);
});
