import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, startDev } from "./dev-cluster.mjs";

const APP = `
import { mutation, query, t, table } from "@flower/sdk";

table("teams", {});
table("members", {});
table("labels", {});
table("projects", { team: t.id("teams", { onDelete: "cascade" }).optional() });
table("issues", {
  project: t.id("projects", { onDelete: "restrict" }).optional(),
  team: t.id("teams", { onDelete: "cascade" }).optional(),
  assignee: t.id("members", { onDelete: "clear" }).optional(),
  labels: t.list(t.id("labels", { onDelete: "clear" })).optional(),
});
table("comments", { issue: t.id("issues", { onDelete: "cascade" }) }, { indexes: { byIssue: { on: ["issue"], count: true } } });
table("links", { next: t.id("links", { onDelete: "cascade" }).optional() });

const row = { table: t.text(), id: t.text() };
export const insert = mutation({ args: { table: t.text(), rows: t.list(t.json()) } }, (tx, { table, rows }) => rows.map((one) => tx[table].insert(one)));
export const patch = mutation({ args: { ...row, changes: t.json() } }, (tx, { table, id, changes }) => void tx[table].patch(id, changes));
export const remove = mutation({ args: row }, (tx, { table, id }) => void tx[table].delete(id));
export const tryToRemove = mutation({ args: row }, (tx, { table, id }) => {
  try {
    tx[table].delete(id);
  } catch (error) {
    return error.name;
  }
});
export const addAndRemove = mutation({ args: {} }, (tx) => {
  const issue = tx.issues.insert({});
  const comment = tx.comments.insert({ issue });
  tx.issues.delete(issue);
  return tx.comments.get(comment);
});
export const comments = query({ args: { issue: t.text() } }, (db, key) => db.comments.byIssue.range(key).count());
export const everything = query({ args: {} }, (db) =>
  ["teams", "members", "labels", "projects", "issues", "comments", "links"].flatMap((name) => db[name].range().all()),
);
`;
const WRITE_LIMIT = 200;

test("onDelete rules", async (t) => {
  const dev = await startDev(t, APP, { env: { FLOWER_LIMIT_ROWS_WRITTEN: String(WRITE_LIMIT) } });
  const { client } = dev;
  const insertAll = (table, rows) => client.mutate("insert", { table, rows });
  const insert = async (table, row = {}) => (await insertAll(table, [row]))[0];
  const remove = (table, id) => client.mutate("remove", { table, id });
  const everything = () => client.query("everything");
  const get = async (id) => (await everything()).find((row) => row.id === id);
  /** Requires that `work` deletes exactly these rows, and changes no other. */
  async function deletesOnly(ids, work) {
    const before = await everything();
    await work();
    assert.deepEqual(await everything(), before.filter(({ id }) => !ids.includes(id)));
  }

  await t.test("restrict refuses while a row refers to it", async () => {
    const project = await insert("projects");
    const issue = await insert("issues", { project });
    await deletesOnly([], () => assert.rejects(remove("projects", project), { code: "row-referenced", message: /issues\.project/ }));
    await client.mutate("patch", { table: "issues", id: issue, changes: { project: await insert("projects") } });
    await deletesOnly([project], () => remove("projects", project));
  });

  await t.test("restrict stops a whole cascade, unless that also deletes the referring row", async () => {
    const team = await insert("teams");
    const project = await insert("projects", { team });
    const [inside, outside] = await insertAll("issues", [{ project, team }, { project }]);
    const comment = await insert("comments", { issue: inside });
    await deletesOnly([], async () => assert.equal(await client.mutate("tryToRemove", { table: "teams", id: team }), "RestrictError"));
    await remove("issues", outside);
    await deletesOnly([team, project, inside, comment], () => remove("teams", team));
  });

  await t.test("a cascade updates indexes and watches, and includes the transaction's own rows", async () => {
    const [issue, other] = await insertAll("issues", [{}, {}]);
    const [first, second] = await insertAll("comments", [{ issue }, { issue }, { issue: other }]);
    const counts = [];
    client.watch("comments", { issue }, (count) => counts.push(count));
    await eventually(() => assert.deepEqual(counts, [2]));
    await deletesOnly([issue, first, second], () => remove("issues", issue));
    await eventually(() => assert.deepEqual(counts, [2, 0]));
    await deletesOnly([], async () => assert.equal(await client.mutate("addAndRemove"), null));
  });

  await t.test("clear removes a field or the items of a list", async () => {
    const assignee = await insert("members");
    const [bug, idea] = await insertAll("labels", [{}, {}]);
    const id = await insert("issues", { assignee, labels: [bug, idea, bug] });
    await remove("labels", bug);
    assert.deepEqual(await get(id), { id, assignee, labels: [idea] });
    await remove("members", assignee);
    await remove("labels", idea);
    assert.deepEqual(await get(id), { id, labels: [] });
  });

  await t.test("cycles end", async () => {
    for (const length of [1, 2, 5]) {
      const ids = await insertAll("links", Array(length).fill({}));
      for (const [index, id] of ids.entries()) await client.mutate("patch", { table: "links", id, changes: { next: ids[(index + 1) % length] } });
      await deletesOnly(ids, () => remove("links", ids[0]));
    }
  });

  await t.test("the console's deletions follow the rules", async () => {
    const project = await insert("projects");
    const issue = await insert("issues", { project });
    const comment = await insert("comments", { issue });
    async function respond(table, id) {
      const body = JSON.stringify({ table, writes: [{ op: "delete", id }] });
      return (await fetch(`${dev.adminUrl}/v1/admin/call/v1/p/_/m/__tables.write`, { method: "POST", body })).text();
    }
    await deletesOnly([], async () => assert.match(await respond("projects", project), /issues\.project still refers/));
    await deletesOnly([issue, comment], () => respond("issues", issue));
  });

  await t.test("a cascade beyond the write limit deletes nothing, even if the handler catches it", async () => {
    const team = await insert("teams");
    const issues = await insertAll("issues", [{ team }, { team }]);
    const comments = [];
    for (const issue of issues) comments.push(await insertAll("comments", Array(WRITE_LIMIT * 0.6).fill({ issue })));
    for (const name of ["remove", "tryToRemove"]) {
      const refusal = { code: "budget", message: /rows written \(limit 200\).*nothing was deleted/ };
      await deletesOnly([], () => assert.rejects(client.mutate(name, { table: "teams", id: team }), refusal));
    }
    await remove("issues", issues[0]);
    await deletesOnly([team, issues[1], ...comments[1]], () => remove("teams", team));
  });

  await t.test("the limit counts rows, not index entries or references", async () => {
    await dev.deploy(`${APP}table("photos", {
      team: t.id("teams", { onDelete: "cascade" }),
      issues: t.list(t.id("issues", { onDelete: "clear" })),
      tags: t.list(t.int()),
    }, { indexes: { byTag: ["team", "tags"] } });
    export const photoIssues = query({ args: {} }, (db) => db.photos.all().map(({ issues }) => issues));`);
    const [team, other] = await insertAll("teams", [{}, {}]);
    const issues = await insertAll("issues", Array(10).fill({ team }));
    const tags = Array.from({ length: 400 }, (_, tag) => tag);
    await insertAll("photos", Array(WRITE_LIMIT / 4).fill({ team: other, issues, tags: [] }));
    for (let batch = 0; batch < 10; batch++) await insertAll("photos", Array(WRITE_LIMIT / 20).fill({ team, issues, tags }));
    await remove("teams", team);
    assert.deepEqual(await client.query("photoIssues"), Array(WRITE_LIMIT / 4).fill([]));
    await remove("teams", other);
  });

  await t.test("a rule that a deployment adds covers existing rows", async () => {
    await dev.deploy(APP.replace('t.id("members", { onDelete: "clear" })', 't.id("members")'));
    const [kept, cleared] = await insertAll("members", [{}, {}]);
    const [, id] = await insertAll("issues", [{ assignee: kept }, { assignee: cleared }]);
    await deletesOnly([kept], () => remove("members", kept));
    await dev.deploy(APP);
    await remove("members", cleared);
    assert.deepEqual(await get(id), { id });
  });

  await t.test("impossible rules are refused", async () => {
    for (const [type, message] of [
      ['t.id("teams", { onDelete: "clear" })', /bad\.owner.*optional/s],
      ['t.id("teams", { onDelete: "ignore" })', /"restrict", "cascade" or "clear"/],
      ['t.record({ team: t.id("teams", { onDelete: "cascade" }) })', /not within records/],
    ]) {
      assert.match(await dev.deploy(`${APP}table("bad", { owner: ${type} });`, 3), message);
    }
  });
});
