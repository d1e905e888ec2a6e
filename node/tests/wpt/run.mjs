// Runs the Web Platform Tests in Node.js and in an action, and prints the share of the subtests that
// pass in Node.js which also pass in the action. `flower` must be on PATH, and the tests of `fetch`
// need the Python package `wptserve`.
//
// Usage: node run.mjs CHECKOUT [--failures] [--output json] [PATH-PREFIX...]

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { Script } from "node:vm";
import { startDev } from "../project/dev-cluster.mjs";
import { project } from "../project/project.mjs";

const AREAS = [
  "streams/",
  "encoding/streams/",
  "compression/decompression",
  "FileAPI/blob/",
  "FileAPI/file/",
  "xhr/formdata/",
  "dom/events/",
  "dom/abort/",
  "hr-time/",
  "html/webappapis/timers/",
  "html/webappapis/microtask-queuing/",
  "fetch/api/",
  "WebCryptoAPI/",
];
/** Tests of interface definitions, of proposals, and of what only a browser has. */
const SKIPPED = /idlharness|tentative|\.h2\.|fetch\/api\/(cors|credentials|policies)\/|request-bad-port/;
/** Its files have more subtests than an action has operations, so one in this many runs. */
const SAMPLED = { "WebCryptoAPI/": 40 };
const FILES_PER_BUNDLE = 20;
const FILE_TIMEOUT_MS = 20_000;

const { values, positionals } = parseArgs({ allowPositionals: true, options: { failures: { type: "boolean" }, output: { type: "string" } } });
const [root, ...prefixes] = positionals;
const areas = prefixes.length > 0 ? prefixes : AREAS;
const cleanups = [];
const scope = { after: (run) => cleanups.unshift(run) };

/** The code of a test, with the scripts that it asks for. Every host that it names is the one server. */
function codeOf(file, port) {
  const own = readFileSync(join(root, file), "utf8");
  const scripts = [...own.matchAll(/^\/\/ META: script=([^?\s]+)/gm)].map(([, path]) => join(root, path.startsWith("/") ? "" : dirname(file), path));
  const used = scripts.filter((path) => existsSync(path) && !path.endsWith("/subset-tests.js"));
  const code = ["var subsetTest = (test, ...args) => test(...args);", ...used.map((path) => readFileSync(path, "utf8")), own].join("\n;");
  return code.replace(/\{\{ports\[.*?\}\}/g, port).replace(/\{\{(host|domains).*?\}\}/g, "127.0.0.1");
}

/** Runs in both runtimes. It resolves relative URLs against the test's own, and allows no other origin. */
function environment(href) {
  const location = new URL(href);
  const resolve = (input) => (typeof input === "string" ? new URL(input, location).href : input);
  const self = globalThis;
  const [{ fetch, Request }, GLOBAL] = [self, { isWindow: () => false, isWorker: () => false, isShadowRealm: () => false }];
  return {
    location,
    GLOBAL,
    Request: new Proxy(Request, { construct: (_, [input, ...rest]) => new Request(resolve(input), ...rest) }),
    async fetch(input, init) {
      const { protocol, origin } = new URL(input?.url ?? `${input}`, location);
      if (protocol.startsWith("http") && origin !== location.origin) throw new Error(`the runner allows no request to ${origin}`);
      return fetch(resolve(input), init);
    },
  };
}

/** Runs in both runtimes, and returns the name, status and message of each subtest. */
function execute(harness, environment, { href, timeoutMs, stride }, body) {
  const given = environment(href);
  // The harness and the tests add to the global object, which is frozen in an action.
  const self = Object.create(null, Object.fromEntries(Reflect.ownKeys(globalThis).map((key) => [key, { value: globalThis[key], writable: true }])));
  harness(Object.assign(self, given));
  const { promise_test } = self;
  const hash = (name) => [...`${name}`].reduce((sum, char) => (sum * 31 + char.charCodeAt(0)) % 1_000_003, 7);
  self.promise_test = (run, name, ...rest) => (/^setup/.test(name) || hash(name) % stride === 0 ? promise_test(run, name, ...rest) : undefined);
  return new Promise((resolve) => {
    const results = [];
    self.add_result_callback(({ name, status, message }) => results.push([`${name}`.toWellFormed(), status, `${message}`.slice(0, 200).toWellFormed()]));
    const timer = setTimeout(() => resolve(results), timeoutMs);
    const end = () => [clearTimeout(timer), resolve(results)];
    self.add_completion_callback(end);
    try {
      body(self);
    } catch (error) {
      results.push(["(setup)", 1, `${error}`]);
    }
    self.done();
  });
}

const harness = readFileSync(join(root, "resources/testharness.js"), "utf8");
const provided = [...new Set([...harness.matchAll(/expose\(\w+, ["'](\w+)["']\)|expose_assert\(\w+, "(\w+)"/g)].map(([, a, b]) => a ?? b))];

/** A module that exports a function for each file, declared with `wrap`. */
function moduleOf(tests, origin, wrap) {
  const names = [...provided, "location", "GLOBAL", "Request", "fetch"].join(", ");
  const functions = tests.map(({ file, code }, n) => {
    // Scripts share their functions through the global object, by assignment.
    const shared = [...new Set([...code.matchAll(/^\s*self\.(\w+) = /gm)].map(([, name]) => name))];
    const local = code.replace(/^(\s*)self\.(\w+) = /gm, "$1$2 = self.$2 = ");
    const body = `(self) => { var { ${names} } = self; ${shared.map((name) => `var ${name};`).join("")} (function () {\n${local}\n}).call(self); }`;
    const options = { href: `${origin}/${file}`, timeoutMs: FILE_TIMEOUT_MS, stride: SAMPLED[`${file.split("/")[0]}/`] ?? 1 };
    return `export const t${n} = ${wrap}(() => execute(harness, environment, ${JSON.stringify(options)}, ${body}));`;
  });
  return `const harness = (self) => {\n${harness}\n};\n${environment}\n${execute}\n${functions.join("\n")}`;
}

function isStrict({ code }) {
  try {
    return Boolean(new Script(`"use strict"; async () => { ${code}\n}`));
  } catch {
    return false;
  }
}

function inNode(files, test, origin) {
  const report = `for (const event of ["uncaughtException", "unhandledRejection"]) process.on(event, () => {});
    process.stdout.write("\\n" + JSON.stringify(await t0()), () => process.exit());`;
  files.write("test.mjs", `${moduleOf([test], origin, "")}\n${report}`);
  const { stdout } = spawnSync(process.execPath, [files.path("test.mjs")], { encoding: "utf8", maxBuffer: 1 << 28, timeout: 3 * FILE_TIMEOUT_MS });
  return JSON.parse(stdout.split("\n").at(-1) || "[]");
}

async function startServer() {
  const server = spawn("python3", [fileURLToPath(new URL("serve.py", import.meta.url)), root], { stdio: ["pipe", "pipe", "inherit"] });
  scope.after(() => server.stdin.end());
  const [port] = await Promise.race([once(server.stdout, "data"), once(server, "exit").then(() => [])]);
  if (!port) throw new Error("cannot serve the tests; run `pip install wptserve`");
  return Number(`${port}`);
}

try {
  const all = readdirSync(root, { recursive: true }).filter((file) => file.endsWith(".any.js") && !SKIPPED.test(file));
  const chosen = all.filter((file) => areas.some((area) => file.startsWith(area))).sort();
  const port = chosen.some((file) => file.startsWith("fetch/")) ? await startServer() : 1;
  const tests = chosen.map((file) => ({ file, code: codeOf(file, port) })).filter(isStrict);
  const [origin, files] = [`http://127.0.0.1:${port}`, project(scope, {}, { packages: false })];
  const env = { FLOWER_LIMIT_HEAP: "64Mi", FLOWER_LIMIT_GAS: "1000000", FLOWER_LIMIT_RESULT: "4Mi", FLOWER_MEMORY_LIMIT_BYTES: "2Gi" };
  const dev = await startDev(scope, 'import { query } from "@flower/sdk"; export const none = query(() => null);', { env });
  const totals = Object.fromEntries(areas.map((area) => [area, { node: 0, flower: 0 }]));
  for (let at = 0; at < tests.length; at += FILES_PER_BUNDLE) {
    process.stderr.write(`${at} of ${tests.length} files\n`);
    const batch = tests.slice(at, at + FILES_PER_BUNDLE);
    const head = 'import { action } from "@flower/sdk";\nconst long = (run) => action({ timeoutMs: 120_000 }, run);\n';
    await dev.deploy(head + moduleOf(batch, origin, "long"));
    for (const [n, test] of batch.entries()) {
      const expected = inNode(files, test, origin).filter(([, status]) => status === 0);
      if (expected.length === 0) continue;
      const results = await dev.client.action(`t${n}`).catch((error) => [["(setup)", 1, error.message]]);
      const byName = new Map(results.map(([name, ...result]) => [name, result]));
      const failed = expected.filter(([name]) => byName.get(name)?.[0] !== 0);
      const total = totals[areas.find((area) => test.file.startsWith(area))];
      total.node += expected.length;
      total.flower += expected.length - failed.length;
      for (const [name] of values.failures ? failed : []) {
        console.error(`${test.file}: ${name}: ${(byName.get(name) ?? byName.get("(setup)"))?.[1] ?? "no result"}`);
      }
    }
  }
  const sum = (runtime) => Object.values(totals).reduce((count, total) => count + total[runtime], 0);
  const rows = Object.entries({ ...totals, all: { node: sum("node"), flower: sum("flower") } }).filter(([, { node }]) => node > 0);
  const report = Object.fromEntries(rows.map(([area, total]) => [area, { ...total, percent: Number(((100 * total.flower) / total.node).toFixed(1)) }]));
  if (values.output === "json") console.log(JSON.stringify(report));
  else console.table(report);
} finally {
  for (const run of cleanups) await run();
}
