// Events, abort signals and `performance`. There is no tree, so an event reaches only its target.

(/** @type {import("./tools").Tools} */ { hide, actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */
  /** @typedef {{ type: string, callback: Unchecked, capture: boolean, once: boolean, passive: boolean }} Listener */

  const { expose, need, options: optionsOf } = actions.interfaces;
  const PHASES = { NONE: 0, CAPTURING_PHASE: 1, AT_TARGET: 2, BUBBLING_PHASE: 3 };
  /** Lets this file construct what applications cannot. */
  const INTERNAL = Symbol();

  let elapsed = 0;
  function now() {
    // The wall clock can step back.
    if (actions.startedAt === undefined) return Date.now();
    elapsed = Math.max(elapsed, Date.now() - actions.startedAt);
    return elapsed;
  }

  /** @type {(event: Event) => Unchecked} */
  let stateOf;

  const trust = {
    get isTrusted() {
      return stateOf(/** @type {Unchecked} */ (this)).isTrusted;
    },
  };
  const IS_TRUSTED = { get: Object.getOwnPropertyDescriptor(trust, "isTrusted")?.get, enumerable: true };

  class Event {
    #state;
    static {
      stateOf = (event) => event.#state;
    }
    /** @param {Unchecked[]} args */
    constructor(...args) {
      need(args, 1, "Event");
      const type = `${args[0]}`;
      const { bubbles, cancelable, composed } = optionsOf(args[1], "an event");
      this.#state = {
        type,
        bubbles: !!bubbles,
        cancelable: !!cancelable,
        composed: !!composed,
        timeStamp: actions.startedAt === undefined ? 0 : now(),
        target: null,
        currentTarget: null,
        isTrusted: false,
        defaultPrevented: false,
        isStopped: false,
        isStoppedAtOnce: false,
        isPassive: false,
      };
      Object.defineProperty(this, "isTrusted", IS_TRUSTED);
    }
    get srcElement() {
      return this.#state.target;
    }
    get eventPhase() {
      return this.#state.currentTarget ? PHASES.AT_TARGET : PHASES.NONE;
    }
    composedPath() {
      return this.#state.currentTarget ? [this.#state.currentTarget] : [];
    }
    get returnValue() {
      return !this.#state.defaultPrevented;
    }
    set returnValue(value) {
      if (!value) this.preventDefault();
    }
    get cancelBubble() {
      return this.#state.isStopped;
    }
    set cancelBubble(value) {
      this.#state.isStopped ||= !!value;
    }
    preventDefault() {
      this.#state.defaultPrevented ||= this.#state.cancelable && !this.#state.isPassive;
    }
    stopPropagation() {
      this.#state.isStopped = true;
    }
    stopImmediatePropagation() {
      Object.assign(this.#state, { isStopped: true, isStoppedAtOnce: true });
    }
    /** @type {(type: unknown, bubbles?: unknown, cancelable?: unknown) => void} */
    initEvent(type, bubbles = false, cancelable = false) {
      if (this.#state.currentTarget) return;
      const fresh = { target: null, defaultPrevented: false, isStopped: false, isStoppedAtOnce: false };
      Object.assign(this.#state, fresh, { type: `${type}`, bubbles: !!bubbles, cancelable: !!cancelable });
    }
  }
  for (const key of ["type", "bubbles", "cancelable", "composed", "timeStamp", "target", "currentTarget", "defaultPrevented"]) {
    Object.defineProperty(Event.prototype, key, {
      get() {
        return stateOf(this)[key];
      },
      configurable: true,
    });
  }
  for (const owner of [Event, Event.prototype]) Object.assign(owner, PHASES);

  class CustomEvent extends Event {
    #detail;
    /** @param {Unchecked[]} args */
    constructor(...args) {
      super(...args);
      this.#detail = args[1]?.detail ?? null;
    }
    get detail() {
      return this.#detail;
    }
  }

  /** @param {Unchecked} options */
  const isCapture = (options) => !!(Object(options) === options ? options.capture : options);

  class EventTarget {
    /** @type {Listener[]} */
    #listeners = [];
    /** @type {(type: unknown, callback: Unchecked, options?: Unchecked) => void} */
    addEventListener(type, callback, options = undefined) {
      if (callback !== null && callback !== undefined && Object(callback) !== callback) {
        throw new TypeError("a listener must be a function, or an object with handleEvent()");
      }
      const capture = isCapture(options);
      const { once, passive, signal } = Object(options) === options ? options : /** @type {Unchecked} */ ({});
      if (signal !== undefined && !(signal instanceof AbortSignal)) throw new TypeError("signal must be an AbortSignal");
      const listener = { type: `${type}`, callback, capture, once: !!once, passive: !!passive };
      if (!callback || signal?.aborted || this.#find(listener.type, callback, capture)) return;
      this.#listeners = [...this.#listeners, listener];
      if (signal) whenAborted(signal, () => this.#remove(listener));
    }
    /** @type {(type: unknown, callback: unknown, options?: unknown) => void} */
    removeEventListener(type, callback, options = undefined) {
      this.#remove(this.#find(`${type}`, callback, isCapture(options)));
    }
    /** @type {(type: string, callback: unknown, capture: boolean) => Listener | undefined} */
    #find(type, callback, capture) {
      return this.#listeners.find((one) => one.type === type && one.callback === callback && one.capture === capture);
    }
    /** @param {Listener | undefined} listener */
    #remove(listener) {
      this.#listeners = this.#listeners.filter((one) => one !== listener);
    }
    /** @param {Event} event */
    dispatchEvent(event) {
      if (!(event instanceof Event)) throw new TypeError("dispatchEvent() takes an Event");
      const state = stateOf(event);
      if (state.currentTarget) throw new DOMException("the event is already being dispatched", "InvalidStateError");
      Object.assign(state, { target: this, currentTarget: this });
      for (const capture of [true, false]) {
        for (const listener of state.isStopped ? [] : this.#listeners) {
          if (listener.type !== state.type || listener.capture !== capture) continue;
          if (state.isStoppedAtOnce || !this.#listeners.includes(listener)) continue;
          if (listener.once) this.#remove(listener);
          const { callback } = listener;
          state.isPassive = listener.passive;
          actions.guarded(() => (typeof callback === "function" ? callback.call(this, event) : callback.handleEvent(event)));
        }
      }
      Object.assign(state, { currentTarget: null, isStopped: false, isStoppedAtOnce: false, isPassive: false });
      return !state.defaultPrevented;
    }
  }

  /** @type {(signal: AbortSignal, reason?: unknown) => void} */
  let abort;
  /** @type {(signal: AbortSignal, run: () => void) => void} */
  let whenAborted;

  class AbortSignal extends EventTarget {
    #aborted = false;
    /** @type {unknown} */
    #reason;
    /** @type {import("./tools").Method | null} */
    #onabort = null;
    /** @type {(() => void)[]} */
    #cleanups = [];
    /**
     * The signals that `any` has made this one follow, which follow no others.
     * @type {AbortSignal[] | undefined}
     */
    #sources;
    /** @type {Set<AbortSignal>} */
    #followers = new Set();
    /** @param {Event} event */
    #handler = (event) => this.#onabort?.call(this, event);
    static {
      abort = (signal, reason = new DOMException("the operation was aborted", "AbortError")) => {
        if (signal.#aborted) return;
        const all = [signal, ...signal.#followers].filter((one) => !one.#aborted);
        for (const one of all) [one.#aborted, one.#reason] = [true, reason];
        for (const one of all) {
          for (const run of one.#cleanups.splice(0)) run();
          const event = new Event("abort");
          stateOf(event).isTrusted = true;
          one.dispatchEvent(event);
        }
      };
      whenAborted = (signal, run) => signal.#cleanups.push(run);
    }
    /** @param {unknown} [key] */
    constructor(key = undefined) {
      super();
      if (key !== INTERNAL) throw new TypeError("an AbortSignal cannot be constructed; use an AbortController");
    }
    get aborted() {
      return this.#aborted;
    }
    get reason() {
      return this.#reason;
    }
    get onabort() {
      return this.#onabort;
    }
    set onabort(handler) {
      this.#onabort = typeof handler === "function" ? handler : null;
      if (this.#onabort) this.addEventListener("abort", this.#handler);
      else this.removeEventListener("abort", this.#handler);
    }
    throwIfAborted() {
      if (this.#aborted) throw this.#reason;
    }
    /** @param {unknown} [reason] */
    static abort(reason = undefined) {
      const signal = new AbortSignal(INTERNAL);
      abort(signal, reason);
      return signal;
    }
    /** @param {number} ms */
    static timeout(ms) {
      const signal = new AbortSignal(INTERNAL);
      setTimeout(() => abort(signal, new DOMException(`the operation timed out after ${ms} ms`, "TimeoutError")), ms);
      return signal;
    }
    /** @param {Iterable<AbortSignal>} signals */
    static any(signals) {
      const all = [...signals];
      const aborted = all.find((other) => other.#aborted);
      if (aborted) return AbortSignal.abort(aborted.#reason);
      const signal = new AbortSignal(INTERNAL);
      signal.#sources = all.flatMap((other) => other.#sources ?? [other]);
      for (const source of signal.#sources) source.#followers.add(signal);
      return signal;
    }
  }

  class AbortController {
    #signal = new AbortSignal(INTERNAL);
    get signal() {
      return this.#signal;
    }
    /** @param {unknown} [reason] */
    abort(reason = undefined) {
      abort(this.#signal, reason);
    }
  }

  class Performance extends EventTarget {
    get timeOrigin() {
      return actions.startedAt ?? 0;
    }
    now() {
      return now();
    }
    toJSON() {
      return { timeOrigin: this.timeOrigin };
    }
  }

  expose(Event, CustomEvent, EventTarget, AbortSignal, AbortController, Performance);
  hide(globalThis, "performance", new Performance());
};
