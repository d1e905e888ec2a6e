// Organizations and tables of keys that exceed the limits of one transaction.
//   MEMBERS, KEYS   their sizes, in multiples of 500

import assert from "node:assert/strict";
import { test } from "node:test";
import { startWithClock } from "./tenants-support.mjs";

const MEMBERS = Number(process.env.MEMBERS ?? 6_000);
const KEYS = Number(process.env.KEYS ?? 33_000);

test(`${MEMBERS} members and ${KEYS} keys`, async (t) => {
  const { app, count, signUp, save } = await startWithClock(t);
  async function fill(table, size, fieldsOf) {
    for (let from = 0; from < size; from += 500) {
      await app.client.mutate("insert", { table, rows: Array.from({ length: 500 }, (_, index) => fieldsOf(`!${from + index}`)) });
    }
  }
  const key = (authId, fields) => ({ authId, key: authId, referenceId: authId, updatedAt: 0, ...fields });
  const ann = await signUp("ann");
  const { id: organizationId, partition } = await ann.call("/organization/create", { name: "Acme", slug: "acme" });
  // These ids sort before Ann's, so she is in the last batch.
  await fill("authUser", MEMBERS, (authId) => ({ authId, name: authId, email: `${authId}@example.com`, updatedAt: 0 }));
  await fill("authMember", MEMBERS, (authId) => ({ authId, userId: authId, organizationId, role: "member" }));
  await fill("authApikey", 2_500, (id) => key(id, { referenceId: organizationId }));

  await t.test("the members are listed and copied", async () => {
    await ann.call("/organization/remove-member", { memberIdOrEmail: "!0" });
    assert.equal((await ann.call("/organization/list-members")).total, MEMBERS);
    await app.advance(0);
    assert.equal(await count("authTenantMember", partition), MEMBERS);
  });

  await t.test("a deletion reaches the last member, and leaves no rows", async () => {
    const token = await ann.userToken();
    await ann.call("/organization/delete", { organizationId });
    await app.advance(0);
    assert.equal(await save(token, partition), "token-expired");
    await app.advance(60_000);
    for (const table of ["authOrganization", "authMember", "authTeam", "authApikey"]) assert.equal(await count(table), 0, table);
  });

  await t.test("keys are managed among many others, lasting or expired", async () => {
    await fill("authApikey", KEYS, (id) => key(id));
    await fill("authApikey", 17_000, (id) => key(`expired${id}`, { expiresAt: 1 }));
    const { id } = await ann.call("/api-key/create", {});
    assert.equal((await ann.call("/api-key/list?configId=default")).apiKeys.length, 1);
    await ann.call("/api-key/delete", { keyId: id });
  });
});
