// The repository's root, and the npm packages that tests use.
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("../../..", import.meta.url));
export const target = process.env.CARGO_TARGET_DIR ?? join(root, "target");

/** Runs a script in the root, and returns its output. @param {string} script */
export const shell = (script) => execFileSync("bash", ["-c", script], { cwd: root, encoding: "utf8" }).trim();

/** The directory that holds their node_modules. */
export const tools = shell("node/tests/npm/install");
export const requireTool = createRequire(join(tools, "package.json"));
