// What a seed means. Each choice is a hash of the seed and its own name, so a new choice changes no other.

import { createHash } from "node:crypto";
import { LOADS } from "./loads.mjs";
import { TASKS } from "./tasks.mjs";

/** @typedef {ReturnType<typeof createPlan>} Plan */

/** The smallest limit of the standard profile. */
const STANDARD_MIB = 250;
/** The limit at which an intensity can reach 1. */
const FULL_LOAD_MIB = 512;

/** @param {number} seed @param {number} seconds @param {number} [limitOverride] */
export function createPlan(seed, seconds, limitOverride) {
  /** A number from 0 to below 1. @param {string} choice */
  const random = (choice) => createHash("sha256").update(`${seed} ${choice}`).digest().readUInt32BE() / 2 ** 32;
  /** @template T @param {string} choice @param {T[]} options */
  const pick = (choice, options) => options[Math.floor(random(choice) * options.length)];
  /** @param {object} candidates */
  const select = (candidates) => Object.keys(candidates).filter((name) => random(name) < 0.7);
  /** @param {string} name @param {number} latest A share of the load's duration. */
  const startMs = (name, latest) => Math.round(random(`${name} start`) * latest * seconds * 1000);

  const seedLimitMib = pick("limit", [128, 256, 512]);
  const limitMib = limitOverride ?? seedLimitMib;
  // A higher limit keeps the seed's profile and loads, to show what they take if unchecked.
  const sizeMib = Math.min(limitMib, seedLimitMib);
  const scale = sizeMib / FULL_LOAD_MIB;
  const tasks = select(TASKS).map((name) => ({ name, startMs: startMs(name, 0.5) }));
  return {
    seed,
    seconds,
    seedLimitMib,
    limitMib,
    startLimitMib: tasks.some(({ name }) => name === "lower-limit") ? Math.round(limitMib * pick("start limit", [1.25, 1.5, 2])) : limitMib,
    small: sizeMib < STANDARD_MIB,
    tls: random("tls") < 0.5,
    /** The node that takes the loads. Node 0 is the first leader, and node 2 is the one that lags. */
    target: pick("target", [0, 0, 1, 2]),
    tenants: ["_", "busy-1", "busy-2", "busy-3"].slice(0, pick("tenants", [2, 3, 4])),
    earlierDeployments: pick("earlier deployments", [1, 2, 3, 4]),
    loads: select(LOADS).map((name) => ({ name, startMs: startMs(name, 0.25), intensity: scale * pick(`${name} intensity`, [0.5, 0.75, 1]) })),
    tasks,
    /** It takes a minute, or longer with a larger limit. */
    replay: seedLimitMib < FULL_LOAD_MIB && random("returning member") < 0.25,
  };
}
