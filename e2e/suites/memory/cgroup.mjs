// A memory cgroup without swap, in cgroup v1 or v2.

import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";

export const MIB = 2 ** 20;
export const ROOT = "/sys/fs/cgroup";
const V1 = { limit: "memory.limit_in_bytes", swap: "memory.swappiness", events: "memory.oom_control", unreclaimable: ["rss", "shmem"] };
const V2 = { limit: "memory.max", swap: "memory.swap.max", events: "memory.events", unreclaimable: ["anon", "shmem", "slab_unreclaimable"] };

/** A cgroup that already limits the memory of its children, so that the test changes none but its own. */
function findParent() {
  const memberships = readFileSync("/proc/self/cgroup", "utf8");
  const v1 = memberships.match(/^\d+:memory:(.*)$/m);
  if (v1) {
    // A container may see its own cgroup as the root.
    const own = join(ROOT, "memory", v1[1]);
    return { version: V1, path: existsSync(own) ? own : join(ROOT, "memory") };
  }
  // In v2, a cgroup that contains processes cannot limit its children.
  for (let path = join(ROOT, memberships.match(/^0::(.*)$/m)?.[1] ?? ""); path.startsWith(ROOT); path = dirname(path)) {
    if (/\bmemory\b/.test(readFileSync(join(path, "cgroup.subtree_control"), "utf8"))) return { version: V2, path };
  }
  throw new Error("the memory controller is not enabled");
}

/** @param {string} text @param {string} name */
function readField(text, name) {
  const match = text.match(new RegExp(`^${name} (\\d+)$`, "m"));
  if (!match) throw new Error(`the cgroup does not report ${name}`);
  return Number(match[1]);
}

export class Cgroup {
  limitMib = Number.POSITIVE_INFINITY;
  /** The sample that was highest in relation to the limit of its time. */
  peak = { totalMib: 0, socketMib: 0, limitMib: 1 };

  /** @param {string} name Its path below the parent. */
  constructor(name) {
    try {
      const parent = findParent();
      this.version = parent.version;
      this.path = join(parent.path, name);
      mkdirSync(this.path);
    } catch (error) {
      throw new Error(`cannot create a memory cgroup; the test needs root and a writable ${ROOT} (${error})`);
    }
  }

  /** Call this before a process joins. @param {number} limitMib */
  async configure(limitMib) {
    const swap = join(this.path, this.version.swap);
    if (existsSync(swap)) writeFileSync(swap, "0");
    // v1 counts socket buffers only once they have a limit. This one is never reached.
    if (this.version === V1) writeFileSync(join(this.path, "memory.kmem.tcp.limit_in_bytes"), "1024G");
    await this.setLimit(limitMib);
  }

  /** v1 refuses a limit below the usage, where v2 kills. Samples are held to it in both. @param {number} limitMib */
  async setLimit(limitMib) {
    this.limitMib = limitMib;
    await writeFile(join(this.path, this.version.limit), String(limitMib * MIB));
  }

  /** The command line that runs a program in this cgroup. @param {string[]} program */
  command(program) {
    return ["/bin/sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', this.path, ...program];
  }

  /** Updates `peak` with the unreclaimable memory plus the socket buffers. */
  sample() {
    const stat = this.read("memory.stat");
    const sockets = this.version === V1 ? Number(this.read("memory.kmem.tcp.usage_in_bytes")) : readField(stat, "sock");
    const totalMib = Math.ceil(this.version.unreclaimable.reduce((sum, name) => sum + readField(stat, name), sockets) / MIB);
    if (totalMib / this.limitMib < this.peak.totalMib / this.peak.limitMib) return;
    this.peak = { totalMib, socketMib: Math.round(sockets / MIB), limitMib: this.limitMib };
  }

  oomKills() {
    return this.field(this.version.events, "oom_kill");
  }

  remove() {
    rmdirSync(this.path);
  }

  /** A number from a file with a name and a value in each line. @param {string} file @param {string} name */
  field(file, name) {
    return readField(this.read(file), name);
  }

  /** @param {string} file */
  read(file) {
    return readFileSync(join(this.path, file), "utf8");
  }
}
