// A project that can import @flower/auth.

import { cpSync } from "node:fs";
import { project } from "./project.mjs";

async function callAsConsole({ adminUrl }, path, args) {
  const response = await fetch(`${adminUrl}/v1/admin/call/v1/p/_/${path}`, { method: "POST", body: JSON.stringify(args) });
  const body = await response.json();
  if (!response.ok) throw new Error(body.detail);
  return body;
}

/** Changes the row of `_` with this `authId` as the console does: without `row`, it deletes it. */
export async function editInConsole(app, table, authId, row) {
  const { rows } = await callAsConsole(app, "q/__tables.page", { table, where: [{ field: "authId", op: "eq", value: authId }] });
  await callAsConsole(app, "m/__tables.write", { table, writes: [{ op: row ? "patch" : "delete", id: rows[0].id, row }] });
}

export const insertInConsole = (app, table, rows) => callAsConsole(app, "m/__tables.write", { table, writes: rows.map((row) => ({ op: "insert", row })) });

export function authProject(t, files) {
  const made = project(t, files);
  // A copy, because a link's target could not find better-auth.
  cpSync(new URL("../../sdk/auth", import.meta.url), made.path("node_modules/@flower/auth"), { recursive: true });
  return made;
}
