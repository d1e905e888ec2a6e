// The requests of an action to its node, and the APIs that are built on them alone: timers, events
// and abort signals.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  /** @type {Map<number, (value: unknown, error: unknown) => void>} */
  const waiting = new Map();
  /** @type {ReturnType<typeof actions.take>} */
  let outbox = { requests: [], cancelled: [] };
  /** @type {((error: unknown) => void) | undefined} */
  let fail;
  let lastId = 0;

  /** @type {(what: object, done: (value: unknown, error: unknown) => void) => number} */
  function send(what, done) {
    if (fail === undefined) {
      throw new TypeError("fetch, timers and crypto.subtle are only available while an action or an endpoint runs");
    }
    waiting.set(++lastId, done);
    outbox.requests.push({ id: lastId, ...what });
    return lastId;
  }

  /** @param {number} id */
  function cancel(id) {
    if (waiting.delete(id)) outbox.cancelled.push(id);
  }

  /** @param {() => void} callback */
  function guarded(callback) {
    try {
      callback();
    } catch (error) {
      if (fail === undefined) throw error;
      fail(error);
    }
  }

  actions.open = (onError) => {
    fail = onError;
  };
  actions.settle = (id, value, error) => {
    const done = waiting.get(id);
    waiting.delete(id);
    done?.(value, error);
  };
  actions.take = () => {
    const taken = outbox;
    outbox = { requests: [], cancelled: [] };
    return taken;
  };
  actions.request = (what, signal) => {
    // Outside an action this throws at once, because nothing would handle a rejection there.
    if (fail === undefined) send(what, () => {});
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const abort = () => {
        cancel(id);
        reject(signal?.reason);
      };
      const id = send(what, (value, error) => {
        signal?.removeEventListener("abort", abort);
        if (error === undefined) resolve(value);
        else reject(error);
      });
      signal?.addEventListener("abort", abort);
    });
  };

  /** @type {Set<number>} */
  const timers = new Set();

  /** @type {(callback: (...args: unknown[]) => void, delay?: number, ...args: unknown[]) => number} */
  function setTimeout(callback, delay = 0, ...args) {
    if (typeof callback !== "function") throw new TypeError("setTimeout takes a function");
    const id = send({ op: "sleep", ms: Math.min(Math.max(Math.ceil(delay) || 0, 0), 2 ** 31) }, () => {
      timers.delete(id);
      guarded(() => callback(...args));
    });
    timers.add(id);
    return id;
  }

  /** @param {number} id */
  function clearTimeout(id) {
    if (timers.delete(id)) cancel(id);
  }

  /** @param {() => void} callback */
  function queueMicrotask(callback) {
    Promise.resolve().then(() => guarded(callback));
  }

  class Event {
    /** @type {unknown} */
    target = null;
    /** @param {string} type */
    constructor(type) {
      this.type = `${type}`;
    }
  }

  class EventTarget {
    /** @type {{ type: string, listener: Unchecked, once: boolean }[]} */
    #listeners = [];
    /** @type {(type: string, listener: Unchecked, options?: { once?: boolean }) => void} */
    addEventListener(type, listener, options) {
      if (!listener || this.#listeners.some((one) => one.type === type && one.listener === listener)) return;
      this.#listeners = [...this.#listeners, { type, listener, once: !!options?.once }];
    }
    /** @type {(type: string, listener: unknown) => void} */
    removeEventListener(type, listener) {
      this.#listeners = this.#listeners.filter((one) => one.type !== type || one.listener !== listener);
    }
    /** @param {Event} event */
    dispatchEvent(event) {
      event.target = this;
      for (const entry of this.#listeners) {
        const { type, listener, once } = entry;
        if (type !== event.type || !this.#listeners.includes(entry)) continue;
        if (once) this.removeEventListener(type, listener);
        guarded(() => (listener.handleEvent ? listener.handleEvent(event) : listener.call(this, event)));
      }
      return true;
    }
  }

  /** @type {(signal: AbortSignal, reason?: unknown) => void} */
  let abort;

  class AbortSignal extends EventTarget {
    #aborted = false;
    /** @type {unknown} */
    #reason;
    /** @type {((event: Event) => void) | null} */
    onabort = null;
    static {
      abort = (signal, reason = new DOMException("the operation was aborted", "AbortError")) => {
        if (signal.#aborted) return;
        [signal.#aborted, signal.#reason] = [true, reason];
        const event = new Event("abort");
        guarded(() => signal.onabort?.(event));
        signal.dispatchEvent(event);
      };
    }
    get aborted() {
      return this.#aborted;
    }
    get reason() {
      return this.#reason;
    }
    throwIfAborted() {
      if (this.#aborted) throw this.#reason;
    }
    /** @param {unknown} [reason] */
    static abort(reason) {
      const signal = new AbortSignal();
      abort(signal, reason);
      return signal;
    }
    /** @param {number} ms */
    static timeout(ms) {
      const signal = new AbortSignal();
      setTimeout(() => abort(signal, new DOMException(`the operation timed out after ${ms} ms`, "TimeoutError")), ms);
      return signal;
    }
    /** @param {Iterable<AbortSignal>} signals */
    static any(signals) {
      const signal = new AbortSignal();
      for (const other of signals) {
        if (other.aborted) abort(signal, other.reason);
        other.addEventListener("abort", () => abort(signal, other.reason));
      }
      return signal;
    }
  }

  class AbortController {
    signal = new AbortSignal();
    /** @param {unknown} [reason] */
    abort(reason) {
      abort(this.signal, reason);
    }
  }

  for (const made of [setTimeout, clearTimeout, queueMicrotask, Event, EventTarget, AbortSignal, AbortController]) {
    hide(globalThis, made.name, made);
  }
};
