import { action, type Context, endpoint, secret } from "@flower/sdk";
import { isAdmin } from "./auth";
import { fromHex, toHex } from "./hex";
import { refuse, refuseBadInput } from "./http";
import { openIssue } from "./issues";

const rootKey = secret("WEBHOOK_SECRET");
const utf8 = (text: string) => new TextEncoder().encode(text);
const hmacKey = (key: string) =>
  crypto.subtle.importKey("raw", utf8(key), { name: "HMAC", hash: "SHA-256" }, false, ["sign", "verify"]);

/** All partitions share a secret, so each team gets a key derived from it. */
async function teamKey(ctx: Context) {
  return toHex(await crypto.subtle.sign("HMAC", await hmacKey(rootKey.get(ctx)), utf8(ctx.partition)));
}

export const webhookKey = action({ args: {}, allow: isAdmin }, teamKey);

/** Opens an issue for an event `{ id, title, description }` that is signed with the team's key. */
export const webhook = endpoint(async (ctx, request) => {
  const signature = request.headers.get("x-signature")?.match(/^sha256=([0-9a-f]{64})$/)?.[1];
  const body = await request.arrayBuffer();
  if (!signature || !(await crypto.subtle.verify("HMAC", await hmacKey(await teamKey(ctx)), fromHex(signature), body))) {
    return refuse(401, "Invalid signature");
  }
  return receive(ctx, new TextDecoder().decode(body)).catch(refuseBadInput);
});

async function receive(ctx: Context, body: string) {
  const { id, title, description } = JSON.parse(body) ?? {};
  if (typeof id !== "string" || !id) return refuse(400, "An event needs an id");
  // The signature stands in for a user. With the key, a repeated delivery gets the first one's issue.
  return Response.json({ id: await ctx.mutation(openIssue, { title, description }, { ...ctx.asService, key: id }) });
}
