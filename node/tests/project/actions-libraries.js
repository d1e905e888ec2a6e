// An application that uses Stripe, jose and crypto.subtle in actions.
import { action, endpoint, mutation, query, secret, t, table } from "@flower/sdk";
import * as jose from "jose";
import Stripe from "stripe";
import { inspectKeys, signAll, signTokens, verifyAll, verifyTokens } from "./actions-crypto.js";

const apiKey = secret("STRIPE_KEY");
const signingKey = secret("STRIPE_WEBHOOK_SECRET");
table("payments", { amount: t.int() });

export const stripe = endpoint(async (ctx, request) => {
  const event = await new Stripe(apiKey.get(ctx)).webhooks
    .constructEventAsync(await request.text(), request.headers.get("stripe-signature"), signingKey.get(ctx))
    .catch(() => null);
  if (!event) return new Response("invalid signature", { status: 400 });
  await ctx.mutation(record, { amount: event.data.object.amount }, { key: event.id });
  return Response.json({ received: true });
});
export const record = mutation({ args: { amount: t.int() }, internal: true }, (tx, row) => tx.payments.insert(row));
export const payments = query((db) => db.payments.all().map(({ amount }) => amount));

export const charge = action((ctx, { amount }) =>
  new Stripe(apiKey.get(ctx)).paymentIntents.create({ amount, currency: "eur" }).then(
    ({ id }) => id,
    ({ type, code }) => [type, code],
  ),
);

export const subtle = action(async (_, { cases, signatures }) => ({
  keys: await inspectKeys(cases),
  signatures: await signAll(cases),
  verified: await verifyAll(cases, signatures),
}));
export const digest = action(async (_, { hash, bytes }) => [...new Uint8Array(await crypto.subtle.digest(hash, Uint8Array.from(bytes)))]);
export const tokens = action(async (_, { cases, signed }) => ({
  signed: await signTokens(jose, cases),
  verified: await verifyTokens(jose, cases, signed),
}));
export const verifyRemotely = action(async (_, { token, url }) => (await jose.jwtVerify(token, jose.createRemoteJWKSet(new URL(url)))).payload);
