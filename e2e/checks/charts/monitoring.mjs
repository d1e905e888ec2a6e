// monitoring.mjs [HELM]: renders the operator's chart against a stand-in for the API server, and checks
// the labels that it copies from Prometheus objects, and the runbook links. The golden files cannot
// show the former, because `helm template` alone looks nothing up.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const helm = process.argv[2] ?? "helm";
const CHART = fileURLToPath(new URL("../../../charts/flower-operator", import.meta.url));
const API = "monitoring.coreos.com/v1";
const VARIABLE = "FLOWER_OPERATOR_POD_MONITOR_LABELS";

/** @typedef {object[] | "forbidden" | "no CRD"} Prometheuses */

/** @type {Prometheuses} */
let prometheuses = [];

/** The kinds that the chart creates or looks up, by API version. @returns {Record<string, string[]>} */
const kinds = () => ({
  v1: ["ConfigMap", "Pod", "Service", "ServiceAccount"],
  "apps/v1": ["Deployment"],
  "policy/v1": ["PodDisruptionBudget"],
  "rbac.authorization.k8s.io/v1": ["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"],
  [API]: ["PodMonitor", "PrometheusRule", ...(prometheuses === "no CRD" ? [] : ["Prometheus"])],
});

/** @param {string} kind */
const resource = (kind) => ({ kind, name: kind.toLowerCase() + (kind.endsWith("s") ? "es" : "s"), namespaced: !kind.startsWith("Cluster"), verbs: ["get", "list"] });

/** @param {string} path @returns {[number, object]} */
function respond(path) {
  const failure = { apiVersion: "v1", kind: "Status", status: "Failure" };
  if (path === "/version") return [200, { major: "1", minor: "34", gitVersion: "v1.34.0" }];
  if (path === "/api") return [200, { kind: "APIVersions", versions: ["v1"] }];
  if (path === "/apis") {
    const named = Object.keys(kinds()).filter((groupVersion) => groupVersion !== "v1");
    const groups = named.map((groupVersion) => ({ name: groupVersion.split("/")[0], versions: [{ groupVersion, version: "v1" }] }));
    return [200, { kind: "APIGroupList", groups }];
  }
  if (path === `/apis/${API}/prometheuses`) {
    if (Array.isArray(prometheuses)) return [200, { apiVersion: API, kind: "PrometheusList", items: prometheuses }];
    return [403, { ...failure, code: 403, reason: "Forbidden", message: "prometheuses is forbidden" }];
  }
  const groupVersion = path.replace(/^\/apis?\//, "");
  const served = kinds()[groupVersion];
  if (served) return [200, { kind: "APIResourceList", groupVersion, resources: served.map(resource) }];
  return [404, { ...failure, code: 404, reason: "NotFound" }];
}

const server = createServer((request, response) => {
  const [status, body] = respond(request.url?.split("?")[0] ?? "");
  response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
});
await once(server.listen(0, "127.0.0.1"), "listening");
const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
const folder = mkdtempSync(join(tmpdir(), "flower-chart-"));
process.on("exit", () => rmSync(folder, { recursive: true }));
const config = join(folder, "kubeconfig");
const clusters = [{ name: "test", cluster: { server: `http://127.0.0.1:${port}` } }];
const contexts = [{ name: "test", context: { cluster: "test" } }];
writeFileSync(config, JSON.stringify({ clusters, contexts, "current-context": "test" }), { mode: 0o600 });

/** @param {Prometheuses} found @param {object} values */
async function render(found, values) {
  prometheuses = found;
  const file = join(folder, "values.json");
  writeFileSync(file, JSON.stringify(values));
  const args = ["template", "flower-operator", CHART, "--dry-run=server", "--disable-openapi-validation", "--kubeconfig", config, "--values", file];
  // Without Helm's variables, which could name another server.
  const env = { PATH: process.env.PATH, HOME: folder };
  return (await promisify(execFile)(helm, args, { env, maxBuffer: 1 << 24 })).stdout;
}

/** The lines of an object's labels. @param {string} manifest @param {string} kind */
function labelsOf(manifest, kind) {
  const block = manifest.match(new RegExp(`^kind: ${kind}\\n.*?^  labels:\\n(.*?)\\nspec:`, "ms"));
  assert.ok(block, `there is no ${kind}`);
  const lines = block[1].split("\n").map((line) => line.trim());
  assert.equal(new Set(lines.map((line) => line.split(":")[0])).size, lines.length, `a key is repeated in ${lines}`);
  return lines;
}

const plain = await render([], {});
const own = labelsOf(plain, "PodMonitor");

/** What the chart adds to the PodMonitor, the rule and the operator's variables. @param {Prometheuses} found */
async function added(found, values = {}) {
  const manifest = await render(found, values);
  const beyondOwn = (/** @type {string} */ kind) => labelsOf(manifest, kind).filter((line) => !own.includes(line)).join(", ");
  const variables = [...manifest.matchAll(new RegExp(`name: ${VARIABLE}\\n +value: "?([^"\\n]*)`, "g"))];
  return [beyondOwn("PodMonitor"), beyondOwn("PrometheusRule"), ...variables.map((match) => match[1])];
}

/** @param {string} namespace @param {object} spec */
const prometheus = (namespace, spec) => ({ apiVersion: API, kind: "Prometheus", metadata: { namespace, name: "main" }, spec });

/** A Prometheus that looks in all namespaces, like that of kube-prometheus-stack. @param {string} namespace @param {object} monitors */
const selecting = (namespace, monitors, rules = monitors) =>
  prometheus(namespace, {
    podMonitorSelector: { matchLabels: monitors },
    ruleSelector: { matchLabels: rules },
    podMonitorNamespaceSelector: {},
    ruleNamespaceSelector: {},
  });

const stack = selecting("monitoring", { release: "stack" });
const STACK = ["release: stack", "release: stack", "release=stack"];
const NOTHING = ["", ""];

assert.deepEqual(await added([stack]), STACK);
assert.deepEqual(await added([selecting("a", { scrape: "true", empty: "" }, { shard: "1" })]), ['empty: "", scrape: "true"', 'shard: "1"', "empty=,scrape=true"]);
assert.deepEqual(await added([selecting("a", { release: "stack", "app.kubernetes.io/name": "other" })]), STACK);
const expression = { matchExpressions: [{ key: "team", operator: "Exists" }] };
assert.deepEqual(await added([prometheus("a", {}), prometheus("b", { podMonitorSelector: {}, ruleSelector: expression })]), NOTHING);

// Several Prometheus objects, in either order.
const later = selecting("team", { release: "team", team: "a" });
const BOTH = ["release: stack, team: a", "release: stack, team: a", "release=stack,team=a"];
assert.deepEqual(await added([stack, later]), BOTH);
assert.deepEqual(await added([later, stack]), BOTH);
const other = { matchLabels: { release: "other" } };
const withoutRules = prometheus("a", { podMonitorSelector: other, podMonitorNamespaceSelector: {} });
const local = prometheus("b", { podMonitorSelector: other, ruleSelector: other });
assert.deepEqual(await added([withoutRules, local, stack]), STACK);

// The user's settings.
const mine = { labels: { team: "b" } };
assert.deepEqual(await added([stack], { monitoring: { podMonitor: mine } }), ["team: b", "release: stack", "team=b"]);
assert.deepEqual(await added([stack], { monitoring: { rules: { labels: { "app.kubernetes.io/name": "x" } } } }), STACK.with(1, "app.kubernetes.io/name: x"));
assert.deepEqual(await added([stack], { env: [{ name: VARIABLE, value: "a=b" }] }), STACK.with(2, "a=b"));
assert.deepEqual(await added([stack], { watchNamespaces: ["shop"] }), STACK);

// Installations that must not ask.
await assert.rejects(added("forbidden"), /prometheuses is forbidden/);
assert.deepEqual(await added("no CRD"), NOTHING);
assert.deepEqual(await added("forbidden", { monitoring: { discoverLabels: false } }), NOTHING);
assert.deepEqual(await added("forbidden", { watchNamespaces: ["shop"], volumesRole: { enabled: false } }), NOTHING);
assert.deepEqual(await added("forbidden", { monitoring: { podMonitor: mine, rules: mine } }), ["team: b", "team: b", "team=b"]);

const linked = await render([], { monitoring: { rules: { runbookBase: "https://wiki.example/flower/" } } });
assert.match(linked, /^ +runbook_url: https:\/\/wiki\.example\/flower\/availability\.md#flowernoleader$/m);
assert.doesNotMatch(linked, /^ +runbook:/m);
assert.match(plain, /^ +runbook: docs\/runbooks\/availability\.md#flowernoleader$/m);
assert.doesNotMatch(plain, /^ +runbook_url:/m);

server.close();
