// Runs an application on `flower dev`, for tests that need real nodes and commands.
import assert from "node:assert/strict";
import { connect } from "../../sdk/client/client.js";
import { commands, eventually, launchDev } from "../launcher.mjs";
import { reservePorts } from "../ports.mjs";
import { project } from "./project.mjs";

export { eventually, launch } from "../launcher.mjs";

/**
 * Starts `flower dev` with this source and waits for its deployment.
 * @param {import("node:test").TestContext} t
 * @param {string} source
 * @param {{ replicas?: number, groups?: number, env?: Record<string, string> }} options
 */
export async function startDev(t, source, { replicas = 1, groups = 1, data, port, env } = {}) {
  const files = project(t, { "app.js": source }, { packages: false });
  port ??= await reservePorts();
  const args = [files.path("app.js"), `--port=${port}`, `--replicas=${replicas}`, `--groups=${groups}`];
  if (data) args.push(`--data=${data}`);
  const dev = await launchDev(t, "flower", args, { env });
  const { url, adminUrl, nodes } = dev;
  const client = connect(nodes().length > 0 ? nodes().map((node) => node.url) : url);
  t.after(() => client.close());

  return {
    url,
    adminUrl,
    client,
    nodes,
    ...commands(t, files.path(""), adminUrl),
    stop: dev.stop,
    write: files.write,
    read: files.read,
    /** Ends a single node without waiting for its calls. */
    kill: () => dev.child.kill("SIGKILL") && dev.closed,
    /** What the nodes have logged. */
    log: () => dev.errors.join("\n"),
    deploy(next, code) {
      files.write("next.js", next);
      return this.flower("deploy next.js", code);
    },
    leader: (group) =>
      eventually(async () => {
        for (const node of nodes().filter((one) => one.group === group)) {
          const report = await (await fetch(`${node.adminUrl}/v1/admin/report`)).json();
          if (report.role === "leader") return node;
        }
        assert.fail(`group ${group} has no leader`);
      }),
  };
}
