// The tracker example on Kubernetes, from its own manifest. The cluster test `tracker` runs this with:
//   KUBECONFIG, NAMESPACE   the cluster, and an empty namespace
//   GATEWAY                 this computer's address for the pods
//   FILE_STORE              the JSON of spec.files.store
//   PATH                    with kubectl and kubectl-flower
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { requireTool } from "../support.mjs";
import { startChat } from "./chat.mjs";
import { startMail } from "./mail.mjs";
import { buildProject } from "./project.mjs";
import { startProvider } from "./provider.mjs";
import { failedNotifications, runScenario, SECRETS, step } from "./scenario.mjs";
import { startModel } from "./summary.mjs";
import { call, openIssue, startVisitors, teams } from "./users.mjs";

const { NAMESPACE, GATEWAY } = process.env;
assert.ok(NAMESPACE && GATEWAY && process.env.KUBECONFIG, "the cluster test `tracker` runs this file");
const CLIENT_PORT = 7700;
const PODS = 6;

/** Like `eventually`, with time for a rolling restart or for the kubelet to deliver a Secret. */
async function patiently(check) {
  const deadline = Date.now() + 300_000;
  while (true) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(2_000);
    }
  }
}

/** Forwards a loopback port, which is all that the browser may reach, to `service.address` once that is set. */
async function forward(t, service) {
  const sockets = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    pipeline(socket, connect(CLIENT_PORT, service.address), socket, () => socket.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `http://127.0.0.1:${server.address().port}`;
}

/** The example's manifest, with the test's servers and small volumes. */
function manifest(cwd, { url, provider, chat, mail }) {
  const documents = requireTool("yaml").parseAllDocuments(readFileSync(join(cwd, "cluster.yaml"), "utf8"));
  const [settings, cluster] = documents.map((document) => document.toJS());
  Object.assign(settings.data, { OIDC_ISSUER: provider.issuer, MAIL_URL: mail.url, NOTIFY_URL: chat.url });
  cluster.spec.endUsers.publicUrl = url;
  cluster.spec.files.store = JSON.parse(process.env.FILE_STORE);
  Object.assign(cluster.spec, { storage: { size: "400Mi" }, volumeClaims: { whenDeleted: "Delete" } });
  return { settings, cluster };
}

/** The Secret for logins, as the example's README creates it. */
function logins(provider, mail) {
  const random = () => randomBytes(32).toString("hex");
  const keys = `{"kty": "oct", "k": "${random()}"}`;
  const own = { BETTER_AUTH_SECRET: random(), BETTER_AUTH_SIGNING_KEY: keys, keys };
  const stringData = { ...own, MAIL_TOKEN: mail.token, OIDC_CLIENT_SECRET: provider.clientSecret };
  return { apiVersion: "v1", kind: "Secret", metadata: { name: "tracker-logins" }, stringData };
}

function tools({ cwd, run }) {
  const kubectl = (...args) => run("kubectl", `--namespace=${NAMESPACE}`, ...args);
  const get = async (...args) => JSON.parse(await kubectl("get", ...args, "--output=json"));
  function apply(object) {
    writeFileSync(join(cwd, "object.json"), JSON.stringify(object));
    return kubectl("apply", "--filename=object.json");
  }
  const pods = async () => (await get("pods", "--selector=flowerdb.dev/cluster=tracker")).items;
  async function condition(type) {
    const { metadata, status } = await get("flowercluster", "tracker");
    assert.equal(status.observedGeneration, metadata.generation);
    return status.conditions.find((one) => one.type === type);
  }
  return {
    kubectl,
    get,
    apply,
    pods,
    condition,
    holds: (type) => patiently(async () => assert.match(JSON.stringify(await condition(type)), /"status":"True"/)),
    flower: (verb, ...args) => run("kubectl", "flower", `--namespace=${NAMESPACE}`, verb, "tracker", ...args),
    setSecrets: (stringData) => apply({ apiVersion: "v1", kind: "Secret", metadata: { name: "tracker-secrets" }, stringData }),
    nodeUrls: async () => (await pods()).map(({ status }) => `http://${status.podIP}:${CLIENT_PORT}`),
    containers: async () => (await pods()).map(({ status }) => status.containerStatuses[0].containerID),
  };
}

test("tracker on Kubernetes", async (t) => {
  const [project, provider, chat] = await Promise.all([buildProject(), startProvider(t, GATEWAY), startChat(t, GATEWAY)]);
  const { kubectl, get, apply, pods, condition, holds, flower, setSecrets, nodeUrls, containers } = tools(project);
  const service = {};
  const [url, mail] = await Promise.all([forward(t, service), startMail(t, GATEWAY)]);
  const { settings, cluster } = manifest(project.cwd, { url, provider, chat, mail });
  const model = await startModel(t, GATEWAY);
  Object.assign(settings.data, model.settings);
  const withMock = structuredClone(cluster);
  withMock.spec.app.egress.allow.push(GATEWAY);

  await step(t, "AppDeployed names a missing key, until the Secret has it", async () => {
    await project.run("gzip", "--no-name", "--keep", "--force", "dist/app.js");
    await kubectl("create", "configmap", "tracker-app", "--from-file=app.js=dist/app.js.gz");
    await apply(logins(provider, mail));
    await setSecrets({ WEBHOOK_SECRET: SECRETS.WEBHOOK_SECRET });
    await apply(settings);
    await apply(withMock);
    await patiently(async () => assert.match((await condition("AppDeployed")).message, /a value for NOTIFY_TOKEN;/));
    assert.equal((await condition("AppDeployed")).status, "False");
    await setSecrets(SECRETS);
    for (const type of ["AppDeployed", "Ready"]) await holds(type);
    assert.equal((await pods()).length, PODS);
  });

  await step(t, "every pod gets the key", async () => {
    for (const group of [0, 1]) {
      await flower("partition", "create", `probe-${group}`, `--group=${group}`);
      for (const node of await nodeUrls()) {
        await patiently(async () => assert.equal((await call(node, `probe-${group}/http/web/config.json`)).status, 200));
      }
    }
  });

  const started = await containers();
  service.address = (await get("service", "tracker")).spec.clusterIP;
  const visitors = await startVisitors(t, url, mail);
  const site = { url, nodeUrls, flower, visitors, chat, mail, model, setSecrets, patiently };
  const { alice, carol } = await runScenario(t, site);
  await step(t, "the rotation restarted no pod", async () => assert.deepEqual(await containers(), started));
  assert.deepEqual(visitors.errors(), []);

  await step(t, "the mock is refused once spec.app.egress.allow does not list it", async () => {
    await apply(cluster);
    await patiently(async () => assert.equal((await containers()).filter((id) => id && !started.includes(id)).length, PODS));
    await holds("Ready");
    for (const page of [alice, carol]) await openIssue(page, "Not sent");
    await patiently(async () => {
      const refused = (await failedNotifications(site)).filter(({ error }) => error.message.includes("egress.allow"));
      assert.deepEqual([...new Set(refused.map(({ partition }) => partition))].toSorted(), Object.values(teams).toSorted());
    });
    assert.deepEqual(chat.about("Not sent"), []);
  });
});
