// Follows docs/recipes/staging.md, and runs its manifest's settings on a restored local node. Directories stand in for the buckets.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { reservePorts } from "../../../../../node/tests/ports.mjs";
import { eventually } from "../../chromium.mjs";
import { requireTool, root } from "../../tools.mjs";
import { bearer, post, Workspace } from "./workspace.mjs";

/** @import { Node, Variables } from "./workspace.mjs" */

const yaml = requireTool("yaml");
const USER = { name: "Ann", email: "ann@example.com", password: "a password for tests" };
/** Treats the mock like a public service, so that only the page's deny list protects it. */
const ALLOW_MOCK = { FLOWER_EGRESS_ALLOW: "127.0.0.1" };

/** Checks a FlowerCluster against the CRD's schema, without its CEL rules. @type {(crds: string, cluster: object) => void} */
function validate(crds, cluster) {
  const refuseUnknownFields = (_, value) => (value?.properties ? { additionalProperties: false, ...value } : value);
  const all = yaml.parseAllDocuments(crds).map((document) => document.toJS({ reviver: refuseUnknownFields }));
  const { group, versions } = all.find((crd) => crd.spec.names.kind === cluster.kind).spec;
  const { schema } = versions.find(({ name }) => cluster.apiVersion === `${group}/${name}`);
  const withoutNullable = JSON.stringify(schema.openAPIV3Schema.properties.spec, (key, value) => (key === "nullable" ? undefined : value));
  const Ajv = requireTool("ajv");
  const ajv = new Ajv({ strict: false, validateFormats: false });
  assert.ok(ajv.validate(JSON.parse(withoutNullable), cluster.spec), ajv.errorsText());
}

/** The variables that the operator derives from a spec, except `pod.env`. @type {(work: Workspace, spec: object) => Variables} */
const settingsOf = (work, { app, endUsers, files }) => ({
  FLOWER_EGRESS_DENY: app.egress.deny.join(","),
  FLOWER_APP_ENV: work.path("secrets"),
  FLOWER_FILES_URL: files.store.url.replace("s3://", `file://${work.directory}/`),
  FLOWER_PUBLIC_URL: endUsers.publicUrl,
  FLOWER_JWT_ISSUER: endUsers.jwt.issuer,
  FLOWER_JWT_AUDIENCE: endUsers.jwt.audience,
  FLOWER_JWT_KEYS_FILE: work.path("secrets/keys"),
});

/** Starts a service that records paths. It refuses `/renew`, which leaves that job pending. @param {import("node:test").TestContext} t */
async function startService(t) {
  const paths = new Set();
  const server = createServer((request, response) => {
    paths.add(request.url);
    response.writeHead(request.url === "/renew" ? 503 : 200).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return { paths, url: `http://127.0.0.1:${server.address().port}` };
}

/** @type {(node: Node, path: string, args?: unknown, token?: string) => Promise<any>} */
const call = async (node, path, args = {}, token = node.token) => (await post(`${node.url}/v1/p/_/${path}`, args, bearer(token))).json();

/** Calls the action and the endpoint, and asks for a login mail. @type {(node: Node, origin: string) => Promise<void>} */
async function triggerRequests(node, origin) {
  await call(node, "a/charge");
  await fetch(`${node.url}/v1/p/_/http/hook`);
  assert.equal((await post(`${node.url}/api/auth/request-password-reset`, { email: USER.email }, { origin })).status, 200);
}

/** Runs production until it has reached the service in every way, and has a backup. @type {(work: Workspace, service: object) => Promise<Variables>} */
async function runProduction(work, service) {
  const origin = "http://127.0.0.1";
  work.write("src/app.ts", work.read(`${root}e2e/checks/docs/recipes/tests/shop.ts`));
  work.write("production-secrets/MAIL_KEY", "live");
  const node = await work.startProduction("src/app.ts", {
    ...ALLOW_MOCK,
    ...work.loginSettings(origin),
    FLOWER_BACKUP_URL: `file://${work.path("example-backups/shop")}`,
    FLOWER_FILES_URL: `file://${work.path("production-files/shop")}`,
  });
  await call(node, "m/setUp", { url: service.url });
  const invoice = await call(node, "files/invoices", "paid");
  const signUp = await post(`${node.url}/api/auth/sign-up/email`, USER, { origin });
  const [cookie] = signUp.headers.get("set-cookie").split(";");
  const { token } = await (await fetch(`${node.url}/api/auth/token`, { headers: { cookie } })).json();
  assert.equal(await call(node, "q/me", {}, token), (await signUp.json()).user.id);
  await triggerRequests(node, origin);
  await eventually(async () => assert.deepEqual([...service.paths].sort(), ["/charge", "/hook", "/mail", "/remind", "/renew"]));
  await work.run(`${node.cli} flower backup`);
  await node.terminal.stop();
  return { cookie, userToken: token, clientToken: node.token, invoice: invoice.id };
}

test("a staging copy", async (t) => {
  const work = new Workspace(t);
  const service = await startService(t);
  const port = await reservePorts();
  await work.run("flower init --auth shop\ncd shop\nnpm install");
  await work.follow("staging", { 7700: port });
  const cluster = yaml.parse(work.read("staging.yaml"));
  validate(work.read(`${root}crds/flowerclusters.yaml`), cluster);
  const { spec } = cluster;
  for (const shared of [spec.auth, spec.backup, spec.restore.standby]) assert.equal(shared, undefined);

  const production = await runProduction(work, service);
  const hashStores = () => work.run("find example-backups production-files -type f -exec sha256sum {} + | sort");
  const storesBefore = await hashStores();
  service.paths.clear();
  await work.run(`cp -r production-files staging-files\nflower restore --data staging --from ${spec.restore.store.url.replace("s3://", "file://$PWD/")}`);

  /** @param {{ name: string, value: string }[]} podEnv */
  async function startCopy(podEnv) {
    const variables = Object.fromEntries(podEnv.map(({ name, value }) => [name, value]));
    const node = await work.serve("staging", port, { ...ALLOW_MOCK, ...settingsOf(work, spec), ...variables });
    await eventually(async () => assert.ok((await fetch(`${node.url}/readyz`)).ok));
    return node;
  }
  let copy = await startCopy(spec.pod.env);
  /** @param {string} name */
  const logsOf = (name) => work.run(`${copy.cli} flower logs --no-follow --function ${name}`);
  /** @param {string} name */
  const expectDenied = (name) => eventually(async () => assert.match(await logsOf(name), /is denied by spec.app.egress.deny/));

  await t.test("refuses the requests of actions and endpoints, and holds jobs", async () => {
    await triggerRequests(copy, copy.url);
    for (const name of ["charge", "hook"]) await expectDenied(name);
    assert.equal((await call(copy, "m/parcels.claim")).code, "jobs-held");
    for (const name of ["authMail", "remind", "renew"]) assert.doesNotMatch(await logsOf(name), /denied/);
  });

  await t.test("refuses production's tokens and sessions, but accepts its passwords", async () => {
    for (const token of [production.clientToken, production.userToken]) assert.equal((await call(copy, "q/me", {}, token)).code, "unauthenticated");
    /** @param {string} cookie */
    const exchange = (cookie) => fetch(`${copy.url}/api/auth/token`, { headers: { cookie } });
    assert.equal((await exchange(production.cookie)).status, 401);
    const signIn = await post(`${copy.url}/api/auth/sign-in/email`, USER, { origin: copy.url });
    const { token } = await (await exchange(signIn.headers.get("set-cookie").split(";")[0])).json();
    assert.equal(await call(copy, "q/me", {}, token), (await signIn.json()).user.id);
  });

  await t.test("serves production's files and takes new ones", async () => {
    const download = await fetch(`${copy.url}/v1/p/_/files/invoices/${production.invoice}`, { headers: bearer(copy.token) });
    assert.equal(await download.json(), "paid");
    assert.ok((await call(copy, "files/invoices", "draft")).id);
    await work.run(`${copy.cli} flower files sweep`);
  });

  await t.test("refuses the requests of released jobs, but delivers messages to workers", async () => {
    await copy.terminal.stop();
    copy = await startCopy([]);
    for (const name of ["authMail", "remind", "renew"]) await expectDenied(name);
    assert.equal((await call(copy, "m/parcels.claim")).messages.length, 1);
  });

  await copy.terminal.stop();
  assert.deepEqual([...service.paths], []);
  assert.equal(await hashStores(), storesBefore);
});
