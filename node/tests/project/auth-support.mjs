// A project that can import @flower/auth.

import { cpSync } from "node:fs";
import { project } from "./project.mjs";

/** Changes the row of `_` with this `authId` as the console does: without `row`, it deletes it. */
export async function editInConsole({ adminUrl }, table, authId, row) {
  async function call(path, args) {
    const response = await fetch(`${adminUrl}/v1/admin/call/v1/p/_/${path}`, { method: "POST", body: JSON.stringify({ table, ...args }) });
    const body = await response.json();
    if (!response.ok) throw new Error(body.detail);
    return body;
  }
  const { rows } = await call("q/__tables.page", { where: [{ field: "authId", op: "eq", value: authId }] });
  await call("m/__tables.write", { writes: [{ op: row ? "patch" : "delete", id: rows[0].id, row }] });
}

export function authProject(t, files) {
  const made = project(t, files);
  // A copy, because a link's target could not find better-auth.
  cpSync(new URL("../../sdk/auth", import.meta.url), made.path("node_modules/@flower/auth"), { recursive: true });
  return made;
}
