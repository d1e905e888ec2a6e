// The notes application on workerd, with the routes, checks and libraries of ../notes.js.
// Unlike Flower, it keeps no receipts, and has no rate limits, metrics or request log.
import { addDays, format } from "date-fns";
import { importJWK, jwtVerify } from "jose";
import Stripe from "stripe";
import { z } from "zod";
import { Tenant } from "./tenant.js";

export { Tenant };

/** @typedef {{ sub: string, exp: number, partition?: string }} Claims */
/** @typedef {{ PUBLIC_KEY: import("jose").JWK, TENANTS: { getByName(name: string): Tenant } }} Env */
/** @typedef {(body: unknown, tenant: Tenant, user: string) => Promise<unknown>} Handler */

const TOKEN_RULES = { issuer: "https://login.example", audience: "notes", algorithms: ["ES256"], requiredClaims: ["sub", "exp"] };

// Flower also verifies a token's signature only once.
/** @type {Map<string, Claims>} */
const verified = new Map();

/**
 * @param {string} token
 * @param {Env} env
 */
async function authenticate(token, env) {
  const cached = verified.get(token);
  if (cached && Date.now() < cached.exp * 1000) return cached;
  /** @type {{ payload: Claims }} */
  const { payload } = await jwtVerify(token, await importJWK(env.PUBLIC_KEY, "ES256"), TOKEN_RULES);
  verified.set(token, payload);
  return payload;
}

const batch = z.object({ keys: z.array(z.int()) });
const lookup = z.object({ k: z.string().max(40), n: z.int() });
const edit = z.object({ k: z.string().max(40), v: z.string().max(80) });
const submission = z.object({ form: z.unknown() });

const forms = Array.from({ length: 30 }, (_, i) =>
  z.object({
    [`id${i}`]: z.string().min(1),
    email: z.email(),
    status: z.enum(["open", "paid"]),
    tags: z.array(z.string()),
    address: z.object({ street: z.string(), zip: z.string().regex(/^\d+$/) }),
  }),
);

/** @type {Record<string, Handler>} */
const handlers = {
  "m/fill": async (body, tenant) => tenant.fill(batch.parse(body).keys),
  "q/get": async (body, tenant, user) => ({ reader: user, v: await tenant.read(lookup.parse(body).k) }),
  "m/put": async (body, tenant, user) => {
    const { k, v } = edit.parse(body);
    await tenant.write(k, v, user);
  },
  "q/due": async (body) => (forms[0].safeParse(submission.parse(body).form).success ? format(addDays(Date.now(), 30), "yyyy-MM-dd") : null),
};

/** @param {Request} request */
async function webhook(request) {
  const { webhooks } = new Stripe("unused");
  const event = await webhooks.constructEventAsync(await request.text(), "", "unused").catch(() => null);
  return Response.json({ valid: event !== null });
}

export default {
  /**
   * @param {Request} request
   * @param {Env} env
   */
  async fetch(request, env) {
    if (request.url.endsWith("/webhook")) return webhook(request);
    const [, tenant, route] = /\/v1\/p\/([^/]+)\/([mq]\/\w+)$/.exec(request.url) ?? [];
    const handler = handlers[route];
    if (!handler) return Response.json({ code: "not-found" }, { status: 404 });

    const token = request.headers.get("authorization")?.replace("Bearer ", "") ?? "";
    const claims = await authenticate(token, env).catch(() => null);
    if (!claims) return Response.json({ code: "unauthenticated" }, { status: 401 });
    if (claims.partition !== tenant) return Response.json({ code: "forbidden" }, { status: 403 });
    try {
      return Response.json((await handler(await request.json(), env.TENANTS.getByName(tenant), claims.sub)) ?? null);
    } catch (error) {
      if (error instanceof z.ZodError) return Response.json({ code: "invalid" }, { status: 400 });
      throw error;
    }
  },
};
