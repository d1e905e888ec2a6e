// npm packages and `crypto.subtle` in actions and endpoints.

import assert from "node:assert/strict";
import { createHash, generateKeyPairSync, randomBytes } from "node:crypto";
import { createRequire } from "node:module";
import { test } from "node:test";
import { inspectKeys, signAll, signTokens, verifyAll, verifyTokens } from "./actions-crypto.js";
import { source } from "./actions-support.mjs";
import { project, start } from "./project.mjs";

await test("libraries", async (t) => {
  const { path } = project(t, { "app.js": source("actions-libraries.js"), "actions-crypto.js": source("actions-crypto.js") });
  const { resolve } = createRequire(path("app.js"));
  const [{ default: Stripe }, jose] = await Promise.all(["stripe", "jose"].map((name) => import(resolve(name))));
  const variables = { STRIPE_KEY: "sk_test_mock", STRIPE_WEBHOOK_SECRET: "whsec_mock" };
  const app = await start(path("app.js"), { variables });
  t.after(app.stop);

  await t.test("Stripe verifies a webhook", async () => {
    const payload = JSON.stringify({ id: "evt_1", object: "event", data: { object: { amount: 500, note: "é" } } }, null, 2);
    const deliver = async (body, options) => {
      const signature = new Stripe("unused").webhooks.generateTestHeaderString({ payload, secret: "whsec_mock", ...options });
      return (await app.endpoint("stripe", { method: "POST", headers: { "stripe-signature": signature }, body })).status;
    };
    const invalid = [deliver(payload.replace("500", "5")), deliver(payload, { secret: "other" }), deliver(payload, { timestamp: 1 })];
    assert.deepEqual(await Promise.all(invalid), [400, 400, 400]);
    assert.deepEqual([await deliver(payload), await deliver(payload)], [200, 200]);
    assert.deepEqual(await app.client.query("payments"), [500]);
  });

  await t.test("Stripe calls a mock, retries, and reports its errors", async () => {
    const declined = { error: { type: "card_error", code: "card_declined" } };
    const responses = [Response.json({ error: {} }, { status: 500 }), Response.json({ id: "pi_1" }), Response.json(declined, { status: 402 })];
    const requests = [];
    app.mockFetch(async (request) => {
      requests.push([request.url, request.headers.get("authorization"), await request.text(), request.headers.get("idempotency-key")]);
      return responses.shift();
    });
    assert.equal(await app.client.action("charge", { amount: 500 }), "pi_1");
    const expected = ["https://api.stripe.com/v1/payment_intents", "Bearer sk_test_mock", "amount=500&currency=eur", requests[0][3]];
    assert.deepEqual(requests, [expected, expected]);
    assert.deepEqual(await app.client.action("charge", { amount: 1 }), ["StripeCardError", "card_declined"]);
  });

  const [rsa, ed25519] = [generateKeyPairSync("rsa", { modulusLength: 2048 }), generateKeyPairSync("ed25519")];
  const [p256, p384] = ["P-256", "P-384"].map((namedCurve) => generateKeyPairSync("ec", { namedCurve }));
  const jwks = ({ privateKey, publicKey }) => [privateKey, publicKey].map((key) => key.export({ format: "jwk" }));
  const shared = randomBytes(64);
  const sharedJwk = { kty: "oct", k: shared.toString("base64url") };

  await t.test("crypto.subtle agrees with Node.js", async () => {
    const hashes = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
    for (const hash of hashes) {
      const expected = [...createHash(hash.replace("-", "")).update(shared).digest()];
      assert.deepEqual(await app.client.action("digest", { hash, bytes: [...shared] }), expected);
    }
    const der = (key, format) => ({ format, data: [...key.export({ format: "der", type: format })] });
    const asymmetric = (pair, algorithm) => [
      { algorithm, signing: der(pair.privateKey, "pkcs8"), verifying: der(pair.publicKey, "spki") },
      { algorithm, signing: { format: "jwk", data: jwks(pair)[0] }, verifying: { format: "jwk", data: jwks(pair)[1] } },
    ];
    const cases = [
      ...hashes.map((hash) => ({ algorithm: { name: "HMAC", hash }, signing: { format: "raw", data: [...shared] }, verifying: { format: "jwk", data: sharedJwk } })),
      ...[256, 384, 512].flatMap((bits) => [
        ...asymmetric(rsa, { name: "RSASSA-PKCS1-v1_5", hash: `SHA-${bits}` }),
        ...asymmetric(rsa, { name: "RSA-PSS", hash: `SHA-${bits}`, saltLength: bits / 8 }),
      ]),
      ...asymmetric(p256, { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" }),
      ...asymmetric(p384, { name: "ECDSA", namedCurve: "P-384", hash: "SHA-384" }),
      ...asymmetric(ed25519, { name: "Ed25519" }),
    ];
    const theirs = await app.client.action("subtle", { cases, signatures: await signAll(cases) });
    const expected = cases.map(() => [true, false]);
    assert.deepEqual([theirs.verified, await verifyAll(cases, theirs.signatures)], [expected, expected]);
    assert.deepEqual(theirs.keys, await inspectKeys(cases));
    await assert.rejects(app.client.action("digest", { hash: "MD5", bytes: [] }), /'MD5' is not supported/);
  });

  await t.test("jose agrees with Node.js, and fetches a key set", async () => {
    const keys = { RS256: jwks(rsa), PS256: jwks(rsa), ES256: jwks(p256), ES384: jwks(p384), EdDSA: jwks(ed25519), HS256: [sharedJwk, sharedJwk] };
    const cases = Object.entries(keys).map(([alg, [signing, verifying]]) => ({ alg, signing, verifying }));
    const signed = await signTokens(jose, cases);
    const theirs = await app.client.action("tokens", { cases, signed });
    const expected = cases.map(() => ["ann", "ERR_JWS_SIGNATURE_VERIFICATION_FAILED"]);
    assert.deepEqual([theirs.verified, await verifyTokens(jose, cases, theirs.signed)], [expected, expected]);
    app.mockFetch(() => Response.json({ keys: [keys.RS256[1]] }));
    assert.deepEqual(await app.client.action("verifyRemotely", { token: signed[0], url: "https://issuer.invalid/jwks" }), { sub: "ann" });
  });
});

await test("the first example of the guides", async (t) => {
  /** Runs a page's example, with a query for one of its tables. */
  async function run(page, table, variables) {
    const [, code] = source(`../../../docs/guide/${page}.md`).match(/```js\n(.*?)```/s);
    const rows = `import { query } from "@flower/sdk";\nexport const rows = query((db) => db.${table}.all());`;
    const { path } = project(t, { "app.js": `${code}${rows}` });
    const app = await start(path("app.js"), { variables });
    t.after(app.stop);
    return { app, require: createRequire(path("app.js")) };
  }

  await t.test("to actions retries a mail under one key", async () => {
    const { app } = await run("actions", "invitations", { MAIL_API_KEY: "test" });
    const keys = [];
    app.mockFetch((request) => Response.json({ id: "m1" }, { status: keys.push(request.headers.get("idempotency-key")) === 1 ? 503 : 200 }));
    await app.client.mutate("invite", { email: "ann@example.com" });
    await app.advance(1_000);
    assert.deepEqual(keys, [keys[0], keys[0]]);
    assert.equal((await app.client.query("rows"))[0].messageId, "m1");
  });

  await t.test("to endpoints records a payment once, even after its key has expired", async () => {
    const { app, require } = await run("endpoints", "payments", { STRIPE_KEY: "sk_test_mock", STRIPE_WEBHOOK_SECRET: "whsec_mock" });
    const { webhooks } = new (require("stripe"))("unused");
    for (const id of ["evt_1", "evt_1", "evt_2"]) {
      const payload = JSON.stringify({ id, type: "payment_intent.succeeded", data: { object: { id: "pi_1", amount: 500 } } });
      const signature = webhooks.generateTestHeaderString({ payload, secret: "whsec_mock", timestamp: Math.floor(app.now / 1_000) });
      assert.equal((await app.endpoint("stripe", { method: "POST", headers: { "stripe-signature": signature }, body: payload })).status, 200);
      await app.advance(48 * 3_600_000);
    }
    assert.deepEqual((await app.client.query("rows")).map(({ amount }) => amount), [500]);
  });
});
