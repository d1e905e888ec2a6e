// Declarations of timers, cron schedules and queues. Their methods forward to the node, which
// validates the arguments. The public types are in index.d.ts.

const KIND = Symbol.for("flower.kind");
const CALL = Symbol.for("flower.job");

/**
 * @typedef {(name: string, method: string, value: unknown, options: unknown) => unknown} Call
 * @typedef {{ [CALL]?: Call }} Database
 * @typedef {Record<string, unknown>} Options
 * @typedef {(db: Database, value?: unknown, options?: unknown) => unknown} Method
 */

const MAX_LEASE_MS = 43_200_000;
const int = (min = 0, max = Number.MAX_SAFE_INTEGER) => ({ type: "int", min, max });
/** @param {object} inner */
const optional = (inner) => ({ type: "optional", inner });
/** @param {Options} fields */
const record = (fields) => ({ type: "record", fields: Object.entries(fields) });

/** The specification of `t.lease()`. */
export const LEASE = record({ id: { type: "text" }, token: int() });

/**
 * @param {string} name
 * @param {Record<string, number>} arities The number of arguments of each method, after `tx`.
 */
function methods(name, arities) {
  /** @type {Record<string, Method>} */
  const all = {};
  for (const [method, arity] of Object.entries(arities)) {
    all[method] = (db, ...args) => {
      const call = db?.[CALL];
      if (!call) throw new TypeError(`${name}.${method}: pass the handler's tx or db as the first argument`);
      if (args.length > arity) throw new TypeError(`${name}.${method}: too many arguments`);
      return call(name, method, args[0], args[1]);
    };
  }
  return all;
}

/**
 * The functions that an exported queue offers to workers.
 * @param {string} name
 */
function workerFunctions(name) {
  const queue = methods(name, { next: 0, poll: 1, extend: 2, release: 2, ack: 1 });
  const leaseMs = optional(int(1, MAX_LEASE_MS));
  /** @type {(kind: string, args: Options, handler: (db: Database, args: Options) => unknown) => object} */
  const declare = (kind, args, handler) => ({ spec: { kind, args: record(args) }, handler });
  /** @type {(method: string, args: Options) => object} */
  const leased = (method, args) =>
    declare("mutation", { lease: LEASE, ...args }, (tx, { lease, ...rest }) => queue[method](tx, lease, rest));
  return {
    next: declare("query", {}, (db) => queue.next(db)),
    claim: declare("mutation", { max: optional(int(1, 100)), leaseMs }, queue.poll),
    extend: leased("extend", { leaseMs }),
    release: leased("release", { afterMs: optional(int(0, 1e14)), error: optional({ type: "text" }) }),
    ack: declare("mutation", { lease: LEASE }, (tx, { lease }) => void queue.ack(tx, lease)),
  };
}

/**
 * Creates the declaration functions from the helpers of index.js.
 * @param {object} sdk
 * @param {(fields: unknown, where: string) => object} sdk.payloadOf
 * @param {(options: Options, known: string[], where: string) => void} sdk.refuseUnknown
 * @param {(job: object, where: string) => void} sdk.register
 */
export function jobDeclarations({ payloadOf, refuseUnknown, register }) {
  /**
   * @param {string} kind
   * @param {string[]} known The options specific to this kind.
   * @param {unknown[]} args
   */
  function declare(kind, known, args) {
    const [name, given = {}, handler] = args;
    const isQueue = kind === "queue";
    const complete = isQueue ? args.length <= 2 : args.length === 3 && typeof handler === "function";
    if (typeof name !== "string" || typeof given !== "object" || given === null || !complete) {
      throw new TypeError(`expected ${kind}(name, { ${known.join(", ")} }${isQueue ? "" : ", handler"})`);
    }
    const options = /** @type {Options} */ (given);
    const where = `${kind} ${name}`;
    refuseUnknown(options, [...known, "attempts", "backoffMs"], where);
    /** @type {(option: string, fallback: number, max: number) => number} */
    const integer = (option, fallback, max) => {
      const value = options[option] ?? fallback;
      if (typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= max) return value;
      throw new TypeError(`${where}: ${option} must be an integer from 1 to ${max}`);
    };
    const { schedule, timeZone, runsIn = "all" } = options;
    if (runsIn !== "all" && runsIn !== "default" && runsIn !== "named") throw new TypeError(`${where}: runsIn must be "all", "default" or "named"`);
    if (kind === "cron" && (typeof schedule !== "string" || typeof (timeZone ?? "") !== "string")) {
      throw new TypeError(`${where}: expected strings, as in { schedule: "0 3 * * *", timeZone: "Europe/Paris" }`);
    }
    const spec = {
      kind,
      attempts: integer("attempts", 10, 1_000_000),
      backoffMs: integer("backoffMs", 1_000, 3_600_000),
      leaseMs: isQueue ? integer("leaseMs", 30_000, MAX_LEASE_MS) : undefined,
      schedule,
      timeZone,
      runsIn: runsIn === "all" ? undefined : runsIn,
    };
    const payload = payloadOf(options.args ?? options.body, `${where}: ${known[0]}`);
    register({ name, spec, payload, handler }, where);
    return name;
  }

  return {
    /** @param {unknown[]} args */
    timer(...args) {
      const name = declare("timer", ["args"], args);
      return Object.freeze({ name, ...methods(name, { set: 2, cancel: 1, get: 1 }) });
    },
    /** @param {unknown[]} args */
    cron(...args) {
      return Object.freeze({ name: declare("cron", ["schedule", "timeZone", "runsIn"], args) });
    },
    /** @param {unknown[]} args */
    queue(...args) {
      const name = declare("queue", ["body", "leaseMs"], args);
      const arities = { send: 2, cancel: 1, get: 1, next: 0, claim: 1, extend: 2, release: 2, ack: 1 };
      return Object.freeze({ [KIND]: "queue", name, functions: workerFunctions(name), ...methods(name, arities) });
    },
  };
}
