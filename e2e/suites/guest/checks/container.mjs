// A container's cgroup as the kubelet and runc set it up under cgroup v2.

import { mkdirSync, rmdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { Cgroup, MIB, ROOT } from "../../memory/cgroup.mjs";

/** It lies in a pod's cgroup, has no swap, and is killed as a whole. */
export class Container extends Cgroup {
  /** @param {string} pod */
  constructor(pod) {
    mkdirSync(join(ROOT, pod));
    writeFileSync(join(ROOT, pod, "cgroup.subtree_control"), "+cpu +memory +io +pids");
    super(join(pod, "flower"));
    this.write("memory.oom.group", 1);
  }

  /** Gives the pod the same limit, and never one below its container's. @param {number} limitMib */
  async setLimit(limitMib) {
    const limitPod = () => this.write("../memory.max", limitMib * MIB);
    if (limitMib > this.limitMib) limitPod();
    await super.setLimit(limitMib);
    limitPod();
  }

  /** The pod is charged a little more, so its limit is usually the one that is hit. Its events include the container's. */
  hasReachedLimit() {
    return this.field("../memory.events", "max") > 0;
  }

  /** The program sees only this cgroup, as the root of a read-only hierarchy. @param {string[]} program */
  command(program) {
    const remount = `umount ${ROOT} && mount -t cgroup2 -o ro none ${ROOT} && exec "$@"`;
    return super.command(["unshare", "--cgroup", "--mount", "sh", "-c", remount, "sh", ...program]);
  }

  /** @param {string} file @param {string | number} value */
  write(file, value) {
    writeFileSync(join(this.path, file), String(value));
  }

  /** A file that holds one number. @param {string} file */
  number(file) {
    return Number(this.read(file));
  }

  /** The first value of `key=value` in a file, or 0 if there is none yet. @param {string} file @param {string} key */
  keyed(file, key) {
    return Number(this.read(file).match(new RegExp(`\\b${key}=(\\d+)`))?.[1] ?? 0);
  }

  remove() {
    super.remove();
    rmdirSync(dirname(this.path));
  }
}
