// Follows docs/recipes/python.md against a node with tokens.
import assert from "node:assert/strict";
import { test } from "node:test";
import { root } from "../../tools.mjs";
import { Workspace } from "./workspace.mjs";

const EVERY_TYPE = `
import { action, fault, mutation, query, queue, t, table } from "@flower/sdk";
table("rows", { name: t.text() });
const args = {
  id: t.id("rows"), text: t.text(9), count: t.int(0, 9), ratio: t.number(), isOpen: t.bool(), at: t.time(), extra: t.json(),
  state: t.oneOf("open", "closed").default("open"), note: t.text().optional(), tags: t.list(t.text()).default([]),
  lines: t.list(t.record({ cents: t.int() })), either: t.union(t.int(), t.record({ name: t.text() })),
};
export const echo = query({ args, returns: t.record(args) }, (_, value) => value);
export const refuse = mutation({ args: {}, errors: { "sold-out": 409 } }, () => fault.throw("sold-out"));
export const where = action({ args: {}, returns: t.text() }, async (ctx) => ctx.partition);
export const mails = queue("mails", { body: { to: t.text() } });
`;

const CALLS = `
import asyncio, os
from shop_client import AuthenticatedClient
from shop_client.api.actions import where
from shop_client.api.mutations import refuse
from shop_client.api.queries import echo
from shop_client.models import EchoBody

client = AuthenticatedClient(base_url=os.environ["FLOWER_URL"], token=os.environ["FLOWER_TOKEN"])
value = {"id": "0" * 16, "text": "thé", "count": 1, "ratio": 0.5, "isOpen": True, "at": 1700000000000,
         "extra": [None], "note": "a", "lines": [{"cents": 2}], "either": {"name": "b"}}
result = echo.sync(client=client, body=EchoBody.from_dict(value)).to_dict()
assert result == value | {"state": "open", "tags": []}, result
print(refuse.sync(client=client).code, asyncio.run(where.asyncio(partition="acme", client=client)))
`;

test("a generated Python client", async (t) => {
  const work = new Workspace(t);
  const node = await work.startProduction(`${root}docs/examples/counter.js`);
  await work.run(`export ${node.cli} FLOWER_TOKEN=${node.token}`);
  await work.follow("python");

  await t.test("counts a new key, and reports an error", async () => {
    assert.equal(await work.run("python main.py order-2"), "tea: 2\n");
    assert.match(await work.run("FLOWER_TOKEN=wrong python main.py order-3 || echo failed"), /^unauthenticated: .*\nfailed/);
  });

  await t.test("covers every type, faults, actions and partitions", async () => {
    work.write("shop.js", `${EVERY_TYPE}\ntable("counters", { key: t.text(), value: t.int() });`);
    work.write("calls.py", CALLS);
    await work.run(`
      flower deploy shop.js
      flower partition create acme
      flower openapi --title shop > shop.json
      openapi-python-client generate --path shop.json --meta none --fail-on-warning`);
    assert.equal(await work.run("python calls.py"), "fault:sold-out acme\n");
  });
});
