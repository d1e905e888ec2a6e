// Declarations of actions, HTTP endpoints, secrets and variables. The public types are in
// index.d.ts.

import { argumentCleaner } from "./schema.js";

const KIND = Symbol.for("flower.kind");
const CALL = Symbol.for("flower.job");
const ENV = Symbol.for("flower.env");
const MAX_TIMEOUT_MS = 600_000;

/**
 * @typedef {Record<string, unknown>} Options
 * @typedef {{ [CALL]?: (action: object, method: string, value: unknown, options: unknown) => unknown }} Database
 * @typedef {{ [ENV]?: Record<string, string> }} Context
 */

/** @param {unknown} path */
function mountPath(path) {
  const form = /^(\/|(\/(\{partition\}|[\w~-][\w.~-]*|\.[\w~-][\w.~-]*))+)$/;
  if (typeof path !== "string" || path.length > 200 || !form.test(path) || path.split("{").length > 2) {
    throw new TypeError('endpoint: path must be like "/api" or "/teams/{partition}/api", with at most 200 characters and no slash at its end');
  }
  if (/^\/(v1(\/|$)|readyz$)/.test(path)) throw new TypeError(`endpoint: the node itself serves ${path}; choose another path, such as /api${path}`);
  return path;
}

/**
 * Creates the declaration functions from the helpers of index.js.
 * @param {object} sdk
 * @param {(options: Options, known: string[], where: string) => void} sdk.refuseUnknown
 * @param {(kind: string, definition: Options) => { args?: import("./schema.js").Spec }} sdk.signatureOf
 * @param {(made: object, where: string) => void} sdk.register
 * @param {(why: string) => void} sdk.ignore Fails a new deployment.
 */
export function actionDeclarations({ refuseUnknown, signatureOf, register, ignore }) {
  /**
   * @param {"action" | "endpoint"} kind
   * @param {string[]} known The options specific to this kind.
   * @param {unknown[]} args
   */
  function declare(kind, known, args) {
    const [given, handler] = args.length === 1 ? [{}, args[0]] : args;
    if (args.length > 2 || typeof given !== "object" || given === null || typeof handler !== "function") {
      throw new TypeError(`expected ${kind}(options, handler)`);
    }
    if (!("fetch" in globalThis)) {
      throw new TypeError(`import ${kind} by name: import { ${kind} } from "@flower/sdk"`);
    }
    const options = /** @type {Options} */ (given);
    refuseUnknown(options, [...known, "timeoutMs", "managesPartitions", "strictRetries"], kind);
    if (options.strictRetries === false) ignore(`${kind}: retries are always strict; remove strictRetries`);
    /** @type {(option: string, fallback: number, max: number) => number} */
    const integer = (option, fallback, max) => {
      const value = options[option] ?? fallback;
      if (typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= max) return value;
      throw new TypeError(`${kind}: ${option} must be an integer from 1 to ${max}`);
    };
    /** @param {string} option */
    const flag = (option) => {
      const { [option]: value = false } = options;
      if (typeof value === "boolean") return value;
      throw new TypeError(`${kind}: ${option} must be true or false`);
    };
    const spec = {
      ...signatureOf(kind, options),
      endpoint: kind === "endpoint",
      timeoutMs: integer("timeoutMs", 30_000, MAX_TIMEOUT_MS),
      managesPartitions: flag("managesPartitions"),
      ...(options.concurrency !== undefined && { concurrency: integer("concurrency", 0, 1_000_000) }),
      ...(options.path !== undefined && { path: mountPath(options.path) }),
      ...(options.maxBodyBytes !== undefined && { maxBodyBytes: integer("maxBodyBytes", 0, Number.MAX_SAFE_INTEGER) }),
    };
    const retries = { attempts: integer("attempts", 10, 1_000_000), backoffMs: integer("backoffMs", 1_000, 3_600_000) };
    return { [KIND]: kind, spec, retries, handler, allow: options.allow, clean: argumentCleaner(spec.args) };
  }

  /**
   * @param {"secret" | "variable"} kind
   * @param {unknown} name
   * @param {Options} options
   */
  function setting(kind, name, options) {
    if (typeof name !== "string" || !/^[A-Za-z_]\w{0,127}$/.test(name)) {
      throw new TypeError(`${kind}(name): use at most 128 letters, digits and underscores, as in "API_KEY"`);
    }
    const where = `${kind} ${name}`;
    refuseUnknown(options, kind === "secret" ? ["optional"] : ["optional", "default"], where);
    const { optional = false, default: fallback } = options;
    if (typeof optional !== "boolean" || typeof (fallback ?? "") !== "string") {
      throw new TypeError(`${where}: optional must be true or false, and default a string`);
    }
    register({ name, spec: { secret: kind === "secret", optional: optional || fallback !== undefined } }, where);
    const misuse = () => {
      throw new TypeError(`${where} can be read only in an action or an endpoint, with .get(ctx)`);
    };
    return Object.freeze({
      name,
      /** @param {Context | undefined} ctx */
      get(ctx) {
        const values = ctx?.[ENV] ?? misuse();
        const message = values[`${name}:error`];
        if (message !== undefined) throw Object.assign(new Error(message), { name: "MissingVariableError", code: "missing-variable" });
        return Object.hasOwn(values, name) ? values[name] : fallback;
      },
      toString: misuse,
      toJSON: misuse,
    });
  }

  return {
    /** @param {unknown[]} args */
    action(...args) {
      /** @type {(method: string) => (tx: Database | undefined, value?: unknown, options?: unknown) => unknown} */
      const forward = (method) => (tx, value, options) => {
        const call = tx?.[CALL];
        if (!call) throw new TypeError("pass the tx of a mutation as the first argument to schedule, cancel or get");
        return call(made, method, value, options);
      };
      const known = ["args", "returns", "errors", "allow", "internal", "attempts", "backoffMs", "concurrency"];
      /** @type {object} */
      const made = Object.freeze({
        ...declare("action", known, args),
        schedule: forward("send"),
        cancel: forward("cancel"),
        get: forward("get"),
      });
      register(made, "an action");
      return made;
    },
    /** @param {unknown[]} args */
    endpoint(...args) {
      const made = Object.freeze(declare("endpoint", ["path", "maxBodyBytes"], args));
      register(made, "an endpoint");
      return made;
    },
    /** @type {(name: unknown, options?: Options) => object} */
    secret: (name, options = {}) => setting("secret", name, options),
    /** @type {(name: unknown, options?: Options) => object} */
    variable: (name, options = {}) => setting("variable", name, options),
  };
}
