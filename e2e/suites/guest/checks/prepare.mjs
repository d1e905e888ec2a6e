// prepare.mjs FOLDER: writes the large database to FOLDER/large with the program FOLDER/flower. It runs on the host,
// because emulation is too slow for that, and needs a network namespace of its own.

import assert from "node:assert/strict";
import { join } from "node:path";
import { Cgroup } from "../../memory/cgroup.mjs";
import { createDatabase, LARGE } from "./documents.mjs";
import { say, withCluster } from "./lab.mjs";

const folder = process.argv[2];
await withCluster(join(folder, "flower"), join(folder, "large"), async (cluster) => {
  const node = cluster.add(new Cgroup(`flower-guest-${process.pid}`));
  await node.cgroup.configure(1024);
  node.start({ FLOWER_STOP_GRACE_MS: "0" });
  await createDatabase(node, LARGE);
  // After a clean stop, the guest has no log to replay.
  cluster.scope.close();
  node.process?.kill("SIGTERM");
  assert.equal(await node.exit, 0, "the node did not stop cleanly");
});
say("wrote the large database");
