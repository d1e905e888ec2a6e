import { type Context, endpoint } from "@flower/sdk";
import { refuse, refuseBadInput, subpath } from "./http";
import { issues, openIssue } from "./issues";
import { hashOf, isKey } from "./keys";

/** Lists and opens issues for programs. A key works only in the partition that stores its hash. */
export const api = endpoint(async (ctx, request) => {
  const key = request.headers.get("authorization")?.match(/^Bearer (\S+)$/)?.[1];
  if (!key || !(await ctx.query(isKey, { hash: await hashOf(key) }))) return refuse(401, "Invalid API key");
  if (subpath(request) !== "issues") return refuse(404, "Not found");
  return respond(ctx, request).catch(refuseBadInput);
});

/** The key has been checked, and stands for no user. */
async function respond(ctx: Context, request: Request) {
  if (request.method === "GET") {
    const { search, cursor } = Object.fromEntries(new URL(request.url).searchParams);
    return Response.json(await ctx.query(issues, { search, cursor }, ctx.asService));
  }
  if (request.method !== "POST") return new Response(null, { status: 405, headers: { allow: "GET, POST" } });
  const { title, description } = (await request.json()) ?? {};
  return Response.json({ id: await ctx.mutation(openIssue, { title, description }, ctx.asService) }, { status: 201 });
}
