// main.mjs CHECK: runs one check in the guest, whose $TMPDIR has the program and the large database. Start it through `../cgroup2`.

import { readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { checkBeyond } from "./beyond.mjs";
import { withCluster } from "./lab.mjs";
import { checkLimits } from "./limits.mjs";
import { checkSnapshot } from "./snapshot.mjs";
import { checkSockets } from "./sockets.mjs";

/** @type {Record<string, { run: Parameters<typeof withCluster>[2], folder: string }>} */
const CHECKS = {
  limits: { run: checkLimits, folder: "limits" },
  sockets: { run: checkSockets, folder: "sockets" },
  beyond: { run: checkBeyond, folder: "large" },
  snapshot: { run: checkSnapshot, folder: "large" },
};

if (!readFileSync("/proc/cmdline", "utf8").includes("flower.guest")) throw new Error("these checks change the kernel's settings; run e2e/suites/guest/cgroup2");
const { run, folder } = CHECKS[process.argv[2]];
// A cached page stays charged to the cgroup that read it first.
writeFileSync("/proc/sys/vm/drop_caches", "1");
await withCluster(join(tmpdir(), "flower"), join(tmpdir(), folder), run);
