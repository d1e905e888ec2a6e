// Concurrent work that ends together. Callbacks are kept in a set, because an AbortSignal is slow with thousands of listeners.

/** Only a stall should reach this, however slow the machine. An emulated one multiplies it. */
const DEADLINE_SECONDS = 120 * (Number(process.env.FLOWER_E2E_SLOWDOWN) || 1);

export class Scope {
  isOpen = true;
  /** @type {Set<() => void>} */
  #cleanups = new Set();
  #lastTurn = Promise.resolve();

  /** @param {(error: Error) => void} fail Fails the seed. */
  constructor(fail) {
    this.fail = fail;
  }

  /** A scope that closes with this one, or earlier. */
  child() {
    const child = new Scope(this.fail);
    this.onClose(() => child.close());
    return child;
  }

  /** Returns a function that withdraws the callback. @param {() => void} cleanup */
  onClose(cleanup) {
    if (this.isOpen) this.#cleanups.add(cleanup);
    else cleanup();
    return () => this.#cleanups.delete(cleanup);
  }

  close() {
    this.isOpen = false;
    for (const cleanup of this.#cleanups) cleanup();
    this.#cleanups.clear();
  }

  /** Runs in the background. An error fails the seed, unless the scope has closed. @param {() => Promise<unknown>} work */
  spawn(work) {
    work().catch((error) => this.isOpen && this.fail(error));
  }

  /** Never returns in a closed scope, which ends the caller's loop. @param {number} ms @returns {Promise<void>} */
  sleep(ms) {
    return new Promise((resolve) => setTimeout(() => this.isOpen && resolve(), ms).unref());
  }

  /** Resumes one caller per pass of the event loop, so that a slow machine gets less load instead of a test that lags. */
  takeTurn() {
    this.#lastTurn = this.#lastTurn.then(() => this.sleep(1));
    return this.#lastTurn;
  }

  /**
   * Repeats an attempt while it throws, and fails the seed at the deadline. Long work postpones that by calling `onProgress`.
   * @template T @param {string} goal @param {(onProgress: () => void) => Promise<T>} attempt @returns {Promise<T>}
   */
  async retry(goal, attempt) {
    let lastError = "no response";
    const report = () => this.isOpen && this.fail(new Error(`stalled for ${DEADLINE_SECONDS} s: ${goal} (${lastError})`));
    const deadline = setTimeout(report, DEADLINE_SECONDS * 1000).unref();
    const onProgress = () => void deadline.refresh();
    for (let pauseMs = 25; ; pauseMs = Math.min(pauseMs * 2, 400)) {
      try {
        const result = await attempt(onProgress);
        clearTimeout(deadline);
        return result;
      } catch (error) {
        lastError = String(error);
      }
      await this.sleep(pauseMs);
    }
  }
}
