// Times what users do, each job at a usual size and at ten times that. `flower-compare features` runs it.
// Usage: node run.mjs FLOWER [--only TEXT] [--quick]. It prints a line of JSON for each job and size.
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Bench } from "./bench.mjs";
import { actions, jobs } from "./background.mjs";
import { reads, watches, writes } from "./calls.mjs";
import { logins, tools } from "./logins.mjs";
import { data, routing, schema, tenants } from "./operations.mjs";

const GROUPS = { reads, writes, routing, jobs, actions, watches, schema, data, tenants, logins, tools };

const { values, positionals } = parseArgs({ options: { only: { type: "string" }, quick: { type: "boolean" } }, allowPositionals: true });
const bench = new Bench(resolve(positionals[0]), values.only ?? "", values.quick ?? false);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
for (const [name, group] of Object.entries(GROUPS)) {
  bench.group = name;
  await group(bench);
  await bench.stop();
}
