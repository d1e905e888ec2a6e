// The command line and output of the memory test. Start it through `run`.

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { createPlan } from "./plan.mjs";
import { runScenario } from "./scenario.mjs";

const USAGE = `Usage: e2e/suites/memory/run [OPTIONS]

Overloads three nodes under cgroup memory limits. Needs root.

  --flower BINARY  The executable to test [default: the debug build]
  --seed N         The first seed [default: 1]
  --seeds COUNT    The number of seeds [default: 1]
  --seconds S      The shortest duration of the load [default: 12]
  --limit MIB      Another memory limit; a higher one keeps the seed's loads
  --output FORMAT  text, or json for one object per line [default: text]

Exits with 1 if a seed fails, and with 2 if the test cannot run.`;

/** @param {string} flag @param {string} text @param {number} minimum */
function parseInteger(flag, text, minimum) {
  if (!/^\d{1,15}$/.test(text) || Number(text) < minimum) throw new Error(`--${flag} must be an integer of at least ${minimum}`);
  return Number(text);
}

/** @param {import("./scenario.mjs").Result} result @param {string} rerun */
function formatResult({ plan, seconds, peaks, counts, failure }, rerun) {
  const mix = [...(plan.tls ? ["tls"] : []), ...[...plan.loads, ...plan.tasks].map(({ name }) => name), ...(plan.replay ? ["replay"] : [])];
  const statuses = Object.entries(counts).map(([load, byStatus]) => [load, ...Object.entries(byStatus).map((entry) => entry.join("×"))].join(" "));
  const summary = [
    `seed ${plan.seed}: ${failure ? "FAILED" : "ok"} in ${seconds} s`,
    `${mix.join(" ")} on n${plan.target}`,
    `limit ${plan.limitMib} MiB${plan.startLimitMib > plan.limitMib ? `, from ${plan.startLimitMib}` : ""}`,
    `peaks ${peaks.map((peak) => `${peak.totalMib}/${peak.limitMib} (sockets ${peak.socketMib})`).join(", ")}`,
    ...statuses,
  ].join("; ");
  if (!failure) return summary;
  return [summary, failure.reason, `rerun: ${rerun}`, `logs: ${failure.logs}`, ...failure.metrics].join("\n  ");
}

async function main() {
  const target = process.env.CARGO_TARGET_DIR || fileURLToPath(new URL("../../../target", import.meta.url));
  const { values } = parseArgs({
    options: {
      flower: { type: "string", default: `${target}/debug/flower` },
      seed: { type: "string", default: "1" },
      seeds: { type: "string", default: "1" },
      seconds: { type: "string", default: "12" },
      limit: { type: "string" },
      output: { type: "string", default: "text" },
      help: { type: "boolean" },
    },
  });
  if (values.help) return console.log(USAGE);
  const first = parseInteger("seed", values.seed, 0);
  const count = parseInteger("seeds", values.seeds, 1);
  const seconds = parseInteger("seconds", values.seconds, 1);
  const limit = values.limit === undefined ? undefined : parseInteger("limit", values.limit, 128);
  if (!["text", "json"].includes(values.output)) throw new Error("--output must be text or json");
  const binary = resolve(values.flower);
  if (!existsSync(binary)) throw new Error(`${binary} does not exist; run 'cargo build' or pass --flower`);

  const interrupt = new AbortController();
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(name, () => interrupt.abort(new Error(`interrupted by ${name}`)));
  process.stdout.on("error", (error) => interrupt.abort(error));
  for (let seed = first; seed < first + count; seed++) {
    interrupt.signal.throwIfAborted();
    const result = await runScenario(binary, createPlan(seed, seconds, limit), interrupt.signal);
    const rerun = `e2e/suites/memory/run --flower ${binary} --seed ${seed} --seconds ${seconds}${limit ? ` --limit ${limit}` : ""}`;
    console.log(values.output === "json" ? JSON.stringify({ ...result, rerun }) : formatResult(result, rerun));
    if (result.failure) process.exitCode = 1;
  }
}

await main().catch((error) => {
  console.error(`error: ${error.message}`);
  process.exitCode = 2;
});
