// Builds a copy of the tracker example as its README says.
import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

/** `run(program, ...args)` runs a program in the copy, and resolves to its standard output. */
export async function buildProject() {
  const cwd = mkdtempSync(join(tmpdir(), "flower-tracker-"));
  process.once("exit", () => rmSync(cwd, { recursive: true, force: true }));
  const filter = (path) => !/\/(node_modules|vendor|dist|\.flower|\.env)$/.test(path);
  cpSync(new URL("../../../../../docs/examples/tracker", import.meta.url), cwd, { recursive: true, filter });
  const env = { ...process.env, PATH: `${dirname(process.env.FLOWER)}:${process.env.PATH}` };
  async function run(program, ...args) {
    const { stdout } = await promisify(execFile)(program, args, { cwd, env, timeout: 300_000 }).catch((error) => {
      throw new Error(error.message + error.stdout);
    });
    return stdout;
  }
  await run("flower", "init", "--sdk-only");
  await run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund");
  await run("npm", "run", "build");
  return { cwd, run };
}
