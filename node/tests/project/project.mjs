import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import * as testing from "../../sdk/testing.js";

// The settings of the shell must not reach the commands under test.
for (const name of Object.keys(process.env)) if (name.startsWith("FLOWER_")) delete process.env[name];
// On a busy machine, a call can exceed the default time limit.
const LIMITS = { FLOWER_LIMIT_WALL_MS: "60000" };
Object.assign(process.env, LIMITS);

/** The SDK's test helper, which does not inherit those settings. */
export const start = (entry, options) => testing.start(entry, { env: LIMITS, ...options });

const repository = (path) => fileURLToPath(new URL(path, import.meta.url));

/** A temporary directory with these files. With `packages`, it can import the SDK and the test tools. */
export function project(t, files, { packages = true } = {}) {
  const parent = mkdtempSync(join(tmpdir(), "flower-project-"));
  t.after(() => rmSync(parent, { recursive: true }));
  const path = (file) => join(parent, "my app", file);
  const write = (file, text) => {
    mkdirSync(dirname(path(file)), { recursive: true });
    // In one step, so that a node never reads the file half written.
    writeFileSync(join(parent, "next"), text);
    renameSync(join(parent, "next"), path(file));
  };
  for (const [file, text] of Object.entries(files)) write(file, text);
  if (packages) {
    const tools = execFileSync(repository("../npm/install"), { encoding: "utf8" }).trim();
    symlinkSync(join(tools, "node_modules"), join(parent, "node_modules"));
    write("package.json", '{ "type": "module" }');
    mkdirSync(path("node_modules/@flower"), { recursive: true });
    symlinkSync(repository("../../sdk"), path("node_modules/@flower/sdk"));
  }
  /** Runs a shell command, checks its exit code and returns its output. */
  const run = (command, code = 0) => {
    const { status, stdout, stderr } = spawnSync(command, { cwd: path(""), shell: true, encoding: "utf8" });
    assert.equal(status, code, `${command}\n${stdout}${stderr}`);
    return stdout + stderr;
  };
  return { path, write, run, read: (file) => readFileSync(path(file), "utf8") };
}

/** A command that type-checks the files that follow it. */
export const TSC = "../node_modules/.bin/tsc --noEmit --strict --skipLibCheck --target es2023 --module esnext --moduleResolution bundler";
