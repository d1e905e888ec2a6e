// The requests of an action to its node, and timers.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @type {Map<number, (value: unknown, error: unknown) => void>} */
  const waiting = new Map();
  /** @type {ReturnType<typeof actions.take>} */
  let outbox = { requests: [], cancelled: [], attachments: [] };
  /** @type {((error: unknown) => void) | undefined} */
  let fail;
  let lastId = 0;
  /** The request that ends when an endpoint's client goes away, which may be never. */
  let disconnection = 0;
  let lastAttachment = 0;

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

  actions.guarded = guarded;
  actions.isWaiting = () => waiting.size > Number(waiting.has(disconnection));
  actions.onDisconnect = (run) => {
    disconnection = send({ op: "disconnect" }, run);
  };
  actions.open = (onError) => {
    actions.startedAt = Date.now();
    fail = onError;
  };
  actions.settle = (id, value, error) => {
    const done = waiting.get(id);
    waiting.delete(id);
    done?.(value, error);
  };
  /** @type {(() => void)[]} */
  const deferred = [];
  actions.defer = (run) => void deferred.push(run);
  actions.notify = (what) => void outbox.requests.push(what);
  actions.attach = (buffer) => {
    outbox.attachments.push([++lastAttachment, buffer]);
    return lastAttachment;
  };
  actions.take = () => {
    for (const run of deferred.splice(0)) run();
    const taken = outbox;
    outbox = { requests: [], cancelled: [], attachments: [] };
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

  /**
   * The current request of each timer, by the timer's id.
   * @type {Map<number, number>}
   */
  const timers = new Map();

  /** @type {(method: string, callback: unknown, delay: unknown, args: unknown[]) => number} */
  function start(method, callback, delay, args) {
    if (typeof callback !== "function") throw new TypeError(`${method} takes a function`);
    const repeats = method === "setInterval";
    const ms = Math.min(Math.max(Math.ceil(Number(delay)) || 0, repeats ? 1 : 0), 2 ** 31);
    const sleep = () =>
      send({ op: "sleep", ms }, () => {
        if (repeats) timers.set(id, sleep());
        else timers.delete(id);
        guarded(() => callback.apply(globalThis, args));
      });
    /** @type {number} */
    const id = sleep();
    timers.set(id, id);
    return id;
  }

  /** @param {unknown} id */
  function stop(id) {
    const request = timers.get(Number(id));
    timers.delete(Number(id));
    if (request !== undefined) cancel(request);
  }

  /** @type {Record<string, import("./tools").Method>} */
  const functions = {
    setTimeout: (callback, delay = 0, ...args) => start("setTimeout", callback, delay, args),
    setInterval: (callback, delay = 0, ...args) => start("setInterval", callback, delay, args),
    clearTimeout: (id = 0) => stop(id),
    clearInterval: (id = 0) => stop(id),
    queueMicrotask(callback) {
      if (typeof callback !== "function") throw new TypeError("queueMicrotask takes a function");
      Promise.resolve().then(() => guarded(callback));
    },
  };
  for (const [name, made] of Object.entries(functions)) hide(globalThis, name, made);
};
