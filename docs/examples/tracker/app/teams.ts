import { action, endpoint, mutation, query, t } from "@flower/sdk";
import { personOf, teamOf } from "./access";
import { refuse } from "./http";
import { addAdmin } from "./members";
import { person } from "./schema";

const name = t.text(63);
const args = { name, founder: t.record(person) };

/** GET reports the state of the user's team, and POST creates it. */
export const signUp = endpoint(async (ctx, request) => {
  // Endpoints exist in every partition, and this one accepts the users of any team.
  if (ctx.partition !== "_") return refuse(404, "Not found");
  const user = await ctx.authenticate(request, { anyPartition: true });
  if (!user) return refuse(401, "Sign in first");
  const name = teamOf(user);
  if (!name) return refuse(403, "Your account belongs to no team");
  if (request.method === "POST") await ctx.mutation(reserve, { name, founder: personOf(user) });
  return Response.json({ name, state: await ctx.query(teamState, { name }) });
});

export const teamState = query({ args: { name }, internal: true }, (db, { name }) => {
  const team = db.teams.byName.range({ name }).first();
  if (!team) return "absent";
  return team.ready ? "ready" : "creating";
});

// The name and the job commit together, so a team has one founder and is never left half created.
export const reserve = mutation({ args, internal: true }, (tx, { name, founder }): void => {
  if (tx.teams.byName.range({ name }).first()) return;
  provision.schedule(tx, { team: tx.teams.insert({ name, ready: false }), name, founder });
});

export const provision = action(
  { args: { ...args, team: t.id("teams") }, internal: true, managesPartitions: true, strictRetries: true },
  async (ctx, { team, name, founder }) => {
    await ctx.createPartition(name, { quota: { storedBytes: 100_000_000 } });
    await ctx.mutation(addAdmin, founder, { partition: name });
    await ctx.mutation(markReady, { team });
  },
);

export const markReady = mutation({ args: { team: t.id("teams") }, internal: true }, (tx, { team }) =>
  tx.teams.patch(team, { ready: true }),
);
