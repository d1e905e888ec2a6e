// MessageChannel, with which libraries such as React schedule tasks. Both ports stay in one action.

(/** @type {import("./tools").Tools} */ { actions }) => {
  /** @typedef {import("./tools").Unchecked} Unchecked */

  const { expose, need } = actions.interfaces;
  // A bundle may replace the globals.
  const { setTimeout, structuredClone } = globalThis;
  /** Lets this file construct what applications cannot. */
  const INTERNAL = Symbol();

  class MessageEvent extends Event {
    /** @param {[type: string, options?: Unchecked]} args */
    constructor(...args) {
      super(...args);
      const { data = null, origin = "", lastEventId = "", source = null, ports = [] } = args[1] ?? {};
      Object.assign(this, { data, origin, lastEventId, source, ports });
    }
  }

  class MessagePort extends EventTarget {
    /** @type {MessagePort | undefined} */
    #other;
    /** @type {MessageEvent[]} */
    #inbox = [];
    #isStarted = false;
    #isScheduled = false;
    /** @type {import("./tools").Method | null} */
    #onmessage = null;
    /** @param {Event} event */
    #handler = (event) => this.#onmessage?.call(this, event);
    /**
     * @param {unknown} [key]
     * @param {MessagePort} [other]
     */
    constructor(key = undefined, other = undefined) {
      super();
      if (key !== INTERNAL) throw new TypeError("a MessagePort cannot be constructed; use a MessageChannel");
      this.#other = other;
      if (other) other.#other = this;
    }
    get onmessage() {
      return this.#onmessage;
    }
    set onmessage(handler) {
      this.#onmessage = typeof handler === "function" ? handler : null;
      this.addEventListener("message", this.#handler);
      this.start();
    }
    /** @param {Unchecked[]} args */
    postMessage(...args) {
      need(args, 1, "postMessage");
      const transfer = [...(Array.isArray(args[1]) ? args[1] : (args[1]?.transfer ?? []))];
      if (!transfer.every((item) => item instanceof ArrayBuffer)) throw new DOMException("only an ArrayBuffer can be transferred", "DataCloneError");
      const data = structuredClone(args[0], { transfer });
      if (!this.#other) return;
      this.#other.#inbox.push(Object.assign(new MessageEvent("message"), { data }));
      this.#other.#schedule();
    }
    start() {
      this.#isStarted = true;
      this.#schedule();
    }
    close() {
      if (this.#other) this.#other.#other = undefined;
      this.#other = undefined;
      this.#inbox = [];
    }
    // One timer at a time keeps the order, and stays within an action's limit on open requests.
    #schedule() {
      if (!this.#isStarted || this.#isScheduled || this.#inbox.length === 0) return;
      setTimeout(() => {
        this.#isScheduled = false;
        const event = this.#inbox.shift();
        if (event) this.dispatchEvent(event);
        this.#schedule();
      });
      this.#isScheduled = true;
    }
  }

  class MessageChannel {
    port1 = new MessagePort(INTERNAL);
    port2 = new MessagePort(INTERNAL, this.port1);
  }

  expose(MessageEvent, MessagePort, MessageChannel);
};
