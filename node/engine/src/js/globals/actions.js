// Runs one action: builds its context, starts its handler and reports its outcome. The node
// delivers one event at a time, and resets the heap before the next action.

(/** @type {import("./tools").Tools} */ { actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const KIND = Symbol.for("flower.kind");
  const ENV = Symbol.for("flower.env");
  const MAX_STEP_NAME = 200;
  const SERVICE = Object.freeze({ kind: "service", id: null, claims: Object.freeze({}) });
  const AS_SERVICE = Object.freeze({ as: SERVICE });

  /** @type {import("./tools").Bundle} */
  let bundle;
  /**
   * A letter and JSON, as for a mutation. "d" means that the action's allow rule has denied the call,
   * and "p" or "u" before an error that one of its own calls was forbidden or unauthenticated.
   * @type {string | undefined}
   */
  let outcome;
  /**
   * The outcome of a handler that has returned. It waits for the work that the handler has not awaited.
   * @type {string | undefined}
   */
  let returned;
  /**
   * The reasons of rejected promises that nothing has waited for yet.
   * @type {Map<unknown, unknown>}
   */
  const unhandled = new Map();
  /** Whether this is the endpoint of logins, which has no caller until it has signed one in. */
  let signsIn = false;
  /**
   * The steps of a job whose functions are running.
   * @type {Set<string>}
   */
  const running = new Set();
  /**
   * Those, and the ones that wait to start or to be stored.
   * @type {Set<string>}
   */
  const unfinished = new Set();

  /** A query, mutation or partition request that failed with anything but a declared fault. */
  class CallError extends Error {
    /** @param {import("./tools").WireError} error */
    constructor({ message, code, status, outcome }) {
      super(message);
      this.name = "CallError";
      this.code = code;
      this.status = status;
      this.outcome = outcome;
    }
  }

  /** @type {(what: object) => Promise<Unchecked>} */
  const ask = (what) =>
    actions.request(what).catch((error) => {
      const { code, message, data } = error;
      throw code?.startsWith("fault:") ? bundle.fault(code.slice(6), { message, data }) : new CallError(error);
    });

  /** @type {(method: string, options: unknown, known: string[]) => Unchecked} */
  function checked(method, options, known) {
    if (typeof options === "object" && options !== null && Object.keys(options).every((key) => known.includes(key))) {
      return options;
    }
    throw new TypeError(`the options of ctx.${method}() are { ${known.join(", ")} }`);
  }

  /**
   * Tells the node whose access rules apply to a request. A missing user never stands for the service,
   * because that would skip them.
   * @type {(method: string, options: Unchecked, isInternal?: boolean) => object | string}
   */
  function principal(method, options, isInternal = false) {
    if (!Object.hasOwn(options, "as")) return isInternal || signsIn ? "service" : "caller";
    const { as } = options;
    if (as === null || as?.kind === "anonymous") return { user: { id: null, claims: "{}", hasToken: false } };
    if (as === SERVICE) return "service";
    const { id, claims = {} } = as ?? {};
    if (typeof id !== "string" || id === "" || !id.isWellFormed() || typeof claims !== "object" || Array.isArray(claims)) {
      throw new TypeError(`ctx.${method}(): as must be a user, { id, claims }, or null for an anonymous caller; to call as the service, pass ctx.asService as the options`);
    }
    // A copy of an authenticated user keeps its kind, and so the limits of its token.
    return { user: { id, claims: bundle.encode({ ...claims, sub: id }, "the claims of as"), hasToken: as.kind === "user" } };
  }

  /** @type {(kind: string) => (declaration: Unchecked, args?: unknown, options?: unknown) => Promise<unknown>} */
  const caller =
    (kind) =>
    async (declaration, args = {}, options = {}) => {
      if (declaration?.[KIND] !== kind) throw new TypeError(`ctx.${kind}() takes a ${kind} itself, as in ctx.${kind}(save, args)`);
      const { as: _, ...given } = checked(kind, options, kind === "query" ? ["partition", "as"] : ["partition", "key", "as"]);
      const as = principal(kind, options, declaration.spec.internal);
      for (const [option, value] of Object.entries(given)) {
        if (typeof value !== "string") throw new TypeError(`ctx.${kind}(): ${option} must be a string, not ${typeof value}`);
        if (value === "" || !value.isWellFormed()) throw new TypeError(`ctx.${kind}(): ${option} must be valid, non-empty text`);
      }
      const name = bundle.nameOf(declaration);
      // A retry skips finished steps, so it could not tell this call from another one of the same mutation.
      if (kind === "mutation" && given.key === undefined && running.size > 0) {
        const [step] = [...running].slice(-1);
        throw new TypeError(`${name} needs a key while step '${step}' runs, as in ctx.mutation(${name}, args, { key: ${JSON.stringify(step)} })`);
      }
      return JSON.parse(await ask({ op: kind, name, args: bundle.encode(args, `the arguments of ${name}`), ...given, as }));
    };

  /** @type {(claims: Unchecked, partition: string) => object} */
  const user = (claims, partition) => bundle.deepFreeze(Object.defineProperty({ kind: "user", id: claims.sub, claims }, "partition", { value: partition }));

  /**
   * Returns `ctx.step`. The node ends the attempt if it cannot store a result, because a handler that
   * caught the error would conclude that the step's work had failed.
   * @param {Record<string, string> | undefined} steps The stored results, if this is a job. "" stands for undefined.
   */
  function stepMethod(steps) {
    /** @type {Set<string>} */
    const used = new Set();
    /** @type {Promise<unknown> | undefined} */
    let enabled;

    /** @type {(name: string, run: () => unknown) => Promise<string>} */
    async function perform(name, run) {
      if (steps) {
        enabled ??= ask({ op: "enableSteps" });
        await enabled;
      }
      if (steps) running.add(name);
      let value, result;
      try {
        value = await run();
      } finally {
        running.delete(name);
      }
      try {
        result = value === undefined ? "" : bundle.encode(value, `the result of step '${name}'`);
      } catch (error) {
        if (steps) await ask({ op: "rejectStep", why: String(error) });
        throw error;
      }
      if (steps) await ask({ op: "saveStep", name, result });
      return result;
    }

    /** @type {(name: string, run: () => unknown) => Promise<unknown>} */
    const step = async (name, run) => {
      if (typeof name !== "string" || !name || name.length > MAX_STEP_NAME || !name.isWellFormed() || typeof run !== "function") {
        throw new TypeError(`ctx.step() takes a name of 1 to ${MAX_STEP_NAME} characters and a function`);
      }
      if (used.has(name)) throw new TypeError(`step '${name}' was already run; give each step its own name, as in \`charge \${id}\``);
      used.add(name);
      try {
        if (steps) unfinished.add(name);
        const result = steps && Object.hasOwn(steps, name) ? steps[name] : await perform(name, run);
        return result === "" ? undefined : JSON.parse(result);
      } catch (error) {
        used.delete(name);
        throw error;
      } finally {
        unfinished.delete(name);
      }
    };
    return step;
  }

  /** @param {Unchecked} start */
  function context({ caller: who, partition, variables, job, stored, publicUrl }) {
    return Object.freeze({
      ...actions.methods,
      [ENV]: Object.freeze(variables),
      caller: typeof who !== "string" ? user(who, partition) : who === "service" ? SERVICE : Object.freeze({ ...SERVICE, kind: who }),
      asService: AS_SERVICE,
      publicUrl: publicUrl ?? null,
      partition,
      job: job && Object.freeze({ ...job, idempotencyKey: stored?.idempotencyKey ?? undefined }),
      step: stepMethod(stored?.steps),
      query: caller("query"),
      mutation: caller("mutation"),
      /** @type {(name: string, options?: unknown) => Promise<boolean>} */
      async createPartition(name, options = {}) {
        if (typeof name !== "string") throw new TypeError("ctx.createPartition() takes the partition's name");
        const { quota = {} } = checked("createPartition", options, ["quota"]);
        checked("createPartition", quota, ["storedBytes", "fileBytes", "callsPerSecond", "watches"]);
        return ask({ op: "createPartition", name, quota });
      },
      /** @type {(name: string) => Promise<boolean>} */
      async deletePartition(name) {
        if (typeof name !== "string") throw new TypeError("ctx.deletePartition() takes the partition's name");
        return ask({ op: "deletePartition", name });
      },
      /** @type {(name: string, quota: unknown) => Promise<boolean>} */
      async setQuota(name, quota) {
        if (typeof name !== "string" || !quota) throw new TypeError("ctx.setQuota() takes the partition's name and the limits to change");
        for (const [limit, value] of Object.entries(checked("setQuota", quota, ["storedBytes", "fileBytes", "callsPerSecond", "watches"]))) {
          const isValid = value === null || value === undefined || (Number.isSafeInteger(value) && Number(value) >= 0);
          if (!isValid) throw new TypeError(`ctx.setQuota(): ${limit} must be a whole number, or null for no limit`);
        }
        return ask({ op: "setQuota", name, quota });
      },
      listPartitions: () => ask({ op: "listPartitions" }),
      /** @type {(request: Request, options?: unknown) => Promise<object | null>} */
      async authenticate(request, options = {}) {
        const anyPartition = checked("authenticate", options, ["anyPartition"]).anyPartition === true;
        const claims = await ask({ op: "authenticate", header: request.headers.get("authorization") ?? "", anyPartition });
        return claims === null ? null : user(JSON.parse(claims), partition);
      },
    });
  }

  /** @param {Unchecked} start */
  async function run(start) {
    const { handler, allow, spec, clean } = /** @type {Unchecked} */ (bundle.declared.get(start.name));
    const ctx = context(start);
    signsIn = bundle.hasLogins && start.name === "auth";
    if (spec.endpoint) return `r${JSON.stringify(await actions.serve(handler, ctx, start.input))}`;
    const args = clean ? clean(start.input) : start.input;
    const isDenied = typeof allow === "function" && typeof start.caller !== "string" && !bundle.holds(allow, ctx.caller, args);
    return isDenied ? "d" : `r${bundle.encode(await handler(ctx, args), "invalid result")}`;
  }

  /** @param {unknown} error */
  function fail(error) {
    if (error instanceof CallError && error.code === "too-large") error.name = "TooLargeError";
    const isDenial = error instanceof CallError && (error.code === "forbidden" || error.code === "unauthenticated");
    outcome ??= isDenial ? `${error.status === 401 ? "u" : "p"}${bundle.thrown(error)}` : bundle.thrown(error);
  }

  /** @param {() => boolean} hasUnawaitedWork */
  function conclude(hasUnawaitedWork) {
    if (unhandled.size > 0) {
      const [cause] = unhandled.values();
      return fail(new Error("a promise was rejected, and nothing awaits it; add await, or catch()", { cause }));
    }
    if (actions.isWaiting() && hasUnawaitedWork()) return;
    const [step] = unfinished;
    if (step !== undefined) console.warn(`step '${step}' was abandoned, because it has lost a race; race inside one step`);
    outcome = returned;
  }

  actions.ask = ask;
  actions.principal = principal;
  actions.encode = (value, what) => bundle.encode(value, what);
  actions.methods = {};
  actions.load = (loaded) => {
    bundle = loaded;
  };
  actions.deliver = (text, attachment) => {
    const event = JSON.parse(text);
    if (attachment) event.value.attachment = attachment;
    if (event.name === undefined) return actions.settle(event.id, event.value, event.error);
    actions.open(fail);
    run(event).then((result) => (returned = result), fail);
  };
  actions.noteRejection = (promise, reason, isHandled) => void (isHandled ? unhandled.delete(promise) : unhandled.set(promise, reason));
  actions.effects = (hasUnawaitedWork) => {
    if (returned !== undefined && outcome === undefined) conclude(hasUnawaitedWork);
    const wellFormed = (/** @type {string} */ _, /** @type {unknown} */ value) =>
      typeof value === "string" ? value.toWellFormed() : value;
    const { requests, cancelled, attachments } = actions.take();
    return { json: JSON.stringify({ requests, cancelled, outcome }, wellFormed), attachments };
  };
};
