// A project that can import @flower/auth.

import { cpSync } from "node:fs";
import { project } from "./project.mjs";

export function authProject(t, files) {
  const made = project(t, files);
  // A copy, because a link's target could not find better-auth.
  cpSync(new URL("../../sdk/auth", import.meta.url), made.path("node_modules/@flower/auth"), { recursive: true });
  return made;
}
