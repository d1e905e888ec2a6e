// The worker loops behind `client.work()`.

/**
 * @import { CallOptions, Client, FlowerError, Message, WorkContext, WorkOptions } from "./client.js"
 * @typedef {Pick<Client, "mutate"> & { partition: string }} Calls
 * @typedef {{ dueAt: number } | null} Head
 * @typedef {{ messages: Message[], next: Head, now: number }} Claim
 * @typedef {(message: Message, context: WorkContext) => unknown} Handler
 */

const MAX_CLAIM = 100;
/** The pause after a failed claim. */
const RETRY_MS = 1_000;
/** How often a worker of all partitions asks which have due messages. */
const POLL_MS = 500;
/** How long it skips a partition after a failed claim. */
const SKIP_MS = 5_000;
/** How long a stopping worker waits for a claim in flight, so as not to abandon its messages. */
const GRACE_MS = 5_000;
/** The longest delay that `setTimeout` accepts. */
const MAX_SLEEP_MS = 2 ** 31 - 1;
/** Errors that retrying cannot fix. */
const FATAL = ["unknown-function", "unknown-partition", "invalid-args", "unauthenticated", "forbidden"];

/** @param {unknown} error */
const codeOf = (error) => /** @type {FlowerError | undefined} */ (error)?.code ?? "";

/** Runs the handlers of claimed messages, and reports failures. */
class Runner {
  #queue;
  #handler;
  #concurrency;
  #leaseMs;
  #timeoutMs;
  #onError;
  /** @type {Set<Promise<void>>} */
  #running = new Set();
  /** @type {Set<Promise<void>>} Checks of completed messages, which do not count toward the concurrency. */
  #checks = new Set();
  /** @type {unknown} */
  #fatal;
  /** Ends the current `sleep`. */
  wake = () => {};

  /**
   * @param {string} queue
   * @param {Handler} handler
   * @param {WorkOptions} options
   */
  constructor(queue, handler, { concurrency = 1, leaseMs, timeoutMs, onError }) {
    if (typeof handler !== "function") throw new TypeError("work(queue, handler): handler must be a function");
    for (const [name, value] of Object.entries({ concurrency, leaseMs: leaseMs ?? 1, timeoutMs: timeoutMs ?? 1 })) {
      if (!Number.isInteger(value) || value < 1) throw new TypeError(`work(): ${name} must be a positive integer`);
    }
    this.#queue = queue;
    this.#handler = handler;
    this.#concurrency = concurrency;
    this.#leaseMs = leaseMs;
    this.#timeoutMs = timeoutMs;
    this.#onError = onError ?? ((error) => console.error(`Flower: worker for queue ${queue}:`, error));
  }

  /** The number of further messages that it can process now. */
  get free() {
    return this.#concurrency - this.#running.size;
  }

  get hasFailed() {
    return this.#fatal !== undefined;
  }

  /** Waits for the running handlers, and throws the error that stopped the worker, if any. */
  async finish() {
    await Promise.all(this.#running);
    await Promise.all(this.#checks);
    if (this.#fatal) throw this.#fatal;
  }

  /** @param {number} ms */
  sleep(ms) {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, Math.min(Math.ceil(ms), MAX_SLEEP_MS));
      this.wake = () => resolve(clearTimeout(timer));
    });
  }

  /**
   * Deferred, so that an exception in the callback cannot disturb the loop.
   * @param {unknown} error
   * @param {Message} [message]
   */
  report(error, message) {
    if (codeOf(error) !== "closed") queueMicrotask(() => this.#onError(error, message));
  }

  /**
   * Stops the worker if the error is fatal, and reports it otherwise.
   * @param {unknown} error
   * @param {string[]} fatal
   */
  failed(error, fatal = FATAL) {
    if (fatal.includes(codeOf(error))) this.#fatal = error;
    else this.report(error);
    this.wake();
  }

  /**
   * @param {Calls} client
   * @param {number} max
   * @param {CallOptions} options
   * @returns {Promise<Claim>}
   */
  claim(client, max, options) {
    return client.mutate(`${this.#queue}.claim`, { max, leaseMs: this.#leaseMs }, options);
  }

  /**
   * Starts the handlers of a claim. `onEnd` is called as each one ends.
   * @param {Calls} client
   * @param {Claim} claim
   * @param {() => void} [onEnd]
   */
  start(client, { messages, now }, onEnd) {
    for (const message of messages) {
      const task = this.#process(client, { ...message, partition: client.partition }, message.expiresAt - now).finally(() => {
        this.#running.delete(task);
        onEnd?.();
        this.wake();
      });
      this.#running.add(task);
    }
  }

  /**
   * @param {Calls} client
   * @param {Message} message
   * @param {number} leaseMs
   */
  async #process(client, message, leaseMs) {
    const { lease } = message;
    /** @type {(method: string, args?: object, signal?: AbortSignal) => Promise<unknown>} */
    const call = (method, args, signal) => client.mutate(`${this.#queue}.${method}`, { ...args, lease }, { signal });
    const renewal = renew((signal) => call("extend", { leaseMs }, signal), leaseMs);
    /** @type {{ mutation: string, result: Promise<unknown> } | undefined} */
    let completion;
    /** @type {WorkContext["complete"]} */
    const complete = (mutation, args) => {
      renewal.stop();
      const result = client.mutate(mutation, { ...args, lease });
      completion = { mutation, result };
      return /** @type {Promise<never>} */ (result);
    };
    try {
      await within(this.#timeoutMs, this.#handler(message, { signal: renewal.lost, complete }), renewal.abort);
      renewal.stop();
      await (completion?.result ?? call("ack"));
      if (completion) this.#checkEnded(client, message, completion.mutation);
    } catch (error) {
      renewal.stop();
      this.report(error, message);
      if (codeOf(error) === "stale-lease") return;
      await call("release", { error: String(error).slice(0, 1_000).toWellFormed() }).catch((failure) => {
        if (codeOf(failure) !== "stale-lease") this.report(failure, message);
      });
    }
  }

  /**
   * Reports a completing mutation that left the lease in place. Only then can it still be extended.
   * @param {Calls} client
   * @param {Message} message
   * @param {string} mutation
   */
  #checkEnded(client, message, mutation) {
    const why = `${mutation} committed without acknowledging or releasing the message, which will be delivered again`;
    const error = Object.assign(new Error(`${why}; call ack(tx, lease) in it`), { code: "not-acknowledged" });
    const options = { signal: AbortSignal.timeout(GRACE_MS) };
    const check = client
      .mutate(`${this.#queue}.extend`, { lease: message.lease, leaseMs: 1 }, options)
      .then(() => this.report(error, message))
      .catch(() => {})
      .finally(() => this.#checks.delete(check));
    this.#checks.add(check);
  }
}

/** The worker of one partition. It watches the queue's earliest due time, so it makes no calls while idle. */
export class QueueWorker {
  #client;
  #queue;
  #runner;
  /** When the next message is due, by the leader's clock. */
  #dueAt = Infinity;
  /** The leader's clock minus `performance.now()`. Until a claim reveals it, anything may be due. */
  #offset = Number.MAX_VALUE;
  #pausedUntil = 0;

  /**
   * @param {Calls & Pick<Client, "watch">} client
   * @param {string} queue
   * @param {Handler} handler
   * @param {WorkOptions} options
   */
  constructor(client, queue, handler, options) {
    this.#client = client;
    this.#queue = queue;
    this.#runner = new Runner(queue, handler, options);
  }

  /**
   * Claims messages until `signal` aborts, then waits for the running handlers.
   * @param {AbortSignal} signal
   */
  async run(signal) {
    const runner = this.#runner;
    const overdue = new AbortController();
    let grace;
    const stop = () => {
      grace = setTimeout(() => overdue.abort(), GRACE_MS);
      runner.wake();
    };
    signal.addEventListener("abort", stop);
    /** @param {Head} head */
    const onHead = (head) => {
      this.#dueAt = head?.dueAt ?? Infinity;
      runner.wake();
    };
    const unwatch = this.#client.watch(`${this.#queue}.next`, {}, onHead, { onError: (error) => runner.failed(error) });
    while (!signal.aborted && !runner.hasFailed) {
      const wait = Math.max(this.#dueAt - this.#offset, this.#pausedUntil) - performance.now();
      if (runner.free > 0 && wait <= 0) await this.#claim(Math.min(runner.free, MAX_CLAIM), overdue.signal);
      else await runner.sleep(runner.free > 0 ? wait : Infinity);
    }
    signal.removeEventListener("abort", stop);
    clearTimeout(grace);
    unwatch();
    await runner.finish();
  }

  /**
   * @param {number} max
   * @param {AbortSignal} signal
   */
  async #claim(max, signal) {
    this.#dueAt = Infinity;
    try {
      const claim = await this.#runner.claim(this.#client, max, { signal });
      this.#offset = claim.now - performance.now();
      // The watch may have reported a newer message meanwhile.
      this.#dueAt = Math.min(this.#dueAt, claim.next?.dueAt ?? Infinity);
      this.#runner.start(this.#client, claim);
    } catch (error) {
      this.#dueAt = 0;
      this.#pausedUntil = performance.now() + RETRY_MS;
      if (!signal.aborted) this.#runner.failed(error);
    }
  }
}

/**
 * @typedef {object} Cluster
 * @property {(signal: AbortSignal) => Promise<unknown>} check Rejects if the queue is not exported.
 * @property {(signal: AbortSignal) => Promise<{ partitions: string[], unavailableGroups: number[] }>} due
 * @property {(partition: string) => Calls} open
 *
 * @typedef {object} Tenant A partition with due or running messages.
 * @property {Calls} client
 * @property {boolean} isDue
 * @property {boolean} isClaiming
 * @property {number} running
 * @property {number} turn Its place in line. It goes to the back with each claim.
 * @property {number} pausedUntil
 */

/**
 * The worker of all partitions. It polls for those with due messages, and gives each free slot to
 * the one that has the fewest running, or else has waited longest for its turn.
 */
export class ClusterWorker {
  #cluster;
  #runner;
  /** @type {Map<string, Tenant>} */
  #tenants = new Map();
  /** @type {Set<Promise<void>>} */
  #claims = new Set();
  /** The slots that those claims may fill. */
  #reserved = 0;
  #turns = 0;
  /** The groups that did not respond to the last poll. */
  #unavailable = "";

  /**
   * @param {Cluster} cluster
   * @param {string} queue
   * @param {Handler} handler
   * @param {WorkOptions} options
   */
  constructor(cluster, queue, handler, options) {
    this.#cluster = cluster;
    this.#runner = new Runner(queue, handler, options);
  }

  /**
   * Claims messages until `signal` aborts, then waits for the running handlers.
   * @param {AbortSignal} signal
   */
  async run(signal) {
    const runner = this.#runner;
    const ended = new AbortController();
    const wake = () => runner.wake();
    signal.addEventListener("abort", wake);
    const polling = this.#poll(ended.signal);
    while (!signal.aborted && !runner.hasFailed) {
      this.#fill();
      await runner.sleep(Infinity);
    }
    signal.removeEventListener("abort", wake);
    ended.abort();
    await Promise.all([polling, ...this.#claims]);
    await runner.finish();
  }

  /** @param {AbortSignal} signal */
  async #poll(signal) {
    let isChecked = false;
    while (!signal.aborted) {
      try {
        if (!isChecked) await this.#cluster.check(signal);
        isChecked = true;
        const { partitions, unavailableGroups } = await this.#cluster.due(signal);
        this.#update(partitions);
        this.#reportUnavailable(unavailableGroups.join(", "));
      } catch (error) {
        if (!signal.aborted) this.#runner.failed(error, [...FATAL, "not-found"]);
      }
      this.#runner.wake();
      await pause(POLL_MS, signal);
    }
  }

  /** @param {string[]} due */
  #update(due) {
    for (const name of due) {
      const idle = { isClaiming: false, running: 0, turn: ++this.#turns, pausedUntil: 0 };
      const tenant = this.#tenants.get(name) ?? { client: this.#cluster.open(name), ...idle };
      this.#tenants.set(name, Object.assign(tenant, { isDue: true }));
    }
    for (const [name, { isDue, isClaiming, running, pausedUntil }] of this.#tenants) {
      if (!isDue && !isClaiming && running === 0 && pausedUntil <= performance.now()) this.#tenants.delete(name);
    }
  }

  /** @param {string} groups */
  #reportUnavailable(groups) {
    if (groups !== "" && groups !== this.#unavailable) {
      const error = new Error(`the messages of these groups wait until they respond: ${groups}`);
      this.#runner.report(Object.assign(error, { code: "group-unavailable" }));
    }
    this.#unavailable = groups;
  }

  /** Shares the free slots among the partitions with due messages. */
  #fill() {
    const free = () => this.#runner.free - this.#reserved;
    if (free() <= 0) return;
    const now = performance.now();
    const waiting = [...this.#tenants.values()].filter((one) => one.isDue && !one.isClaiming && one.pausedUntil <= now);
    waiting.sort((a, b) => a.running - b.running || a.turn - b.turn);
    for (const [at, tenant] of waiting.slice(0, free()).entries()) {
      const share = Math.min(Math.ceil(free() / (waiting.length - at)), MAX_CLAIM);
      const claim = this.#claim(tenant, share).finally(() => {
        this.#claims.delete(claim);
        this.#runner.wake();
      });
      this.#claims.add(claim);
    }
  }

  /**
   * @param {Tenant} tenant
   * @param {number} max
   */
  async #claim(tenant, max) {
    Object.assign(tenant, { isDue: false, isClaiming: true, turn: ++this.#turns });
    this.#reserved += max;
    try {
      // A partition that is down or over its quota must not keep the slots.
      const claim = await this.#runner.claim(tenant.client, max, { timeoutMs: RETRY_MS, signal: AbortSignal.timeout(GRACE_MS) });
      tenant.isDue = (claim.next?.dueAt ?? Infinity) <= claim.now;
      tenant.running += claim.messages.length;
      this.#runner.start(tenant.client, claim, () => tenant.running--);
    } catch (error) {
      tenant.pausedUntil = performance.now() + SKIP_MS;
      // The partition may have been deleted since the poll. Any other error concerns it alone.
      if (codeOf(error) !== "unknown-partition") this.#runner.report(error);
    } finally {
      tenant.isClaiming = false;
      this.#reserved -= max;
    }
  }
}

/**
 * Resolves after `ms`, or when `signal` aborts.
 * @param {number} ms
 * @param {AbortSignal} signal
 */
function pause(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      signal.removeEventListener("abort", end);
      resolve(clearTimeout(timer));
    };
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    signal.addEventListener("abort", end);
  });
}

/**
 * Waits for a handler. After `ms`, calls `onTimeout` and rejects, whether or not the handler stops.
 * @param {number | undefined} ms
 * @param {unknown} running
 * @param {(error: Error) => void} onTimeout
 */
function within(ms, running, onTimeout) {
  if (ms === undefined) return running;
  return new Promise((resolve, reject) => {
    const expire = () => {
      const error = Object.assign(new Error(`the handler exceeded its time limit of ${ms} ms`), { code: "timeout" });
      reject(error);
      onTimeout(error);
    };
    const timer = setTimeout(expire, Math.min(ms, MAX_SLEEP_MS));
    Promise.resolve(running).then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/**
 * Extends a lease every third of its duration. `lost` aborts if that is refused or takes too long.
 * @param {(signal: AbortSignal) => Promise<unknown>} extend
 * @param {number} leaseMs
 */
function renew(extend, leaseMs) {
  const lost = new AbortController();
  const stopped = new AbortController();
  /** @type {ReturnType<typeof setTimeout>[]} */
  let timers = [];
  const stop = () => {
    stopped.abort();
    timers.forEach(clearTimeout);
  };
  /** @param {unknown} reason */
  const lose = (reason) => {
    if (!stopped.signal.aborted) lost.abort(reason);
    stop();
  };
  /** @param {number} since */
  const schedule = (since) => {
    timers.forEach(clearTimeout);
    if (stopped.signal.aborted) return;
    const left = Math.max(since + leaseMs - performance.now(), 0);
    const again = () => {
      const sent = performance.now();
      extend(stopped.signal).then(() => schedule(sent), lose);
    };
    timers = [setTimeout(again, left / 3), setTimeout(() => lose(new Error("the lease has expired")), left)];
  };
  schedule(performance.now());
  return { lost: lost.signal, stop, abort: (/** @type {unknown} */ reason) => lost.abort(reason) };
}
