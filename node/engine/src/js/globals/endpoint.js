// Runs the handler of an endpoint, and sends its response.

(/** @type {import("./tools").Tools} */ { actions }) => {
  /** @typedef {import("./tools").WireBody} WireBody */

  actions.serve = async (handler, context, input) => {
    const client = new AbortController();
    const disconnect = () => client.abort(new DOMException("the client has disconnected", "AbortError"));
    let isWatched = false;
    // Only an endpoint that looks at the signal waits for it.
    function getSignal() {
      if (!isWatched) actions.onDisconnect(disconnect);
      isWatched = true;
      return client.signal;
    }
    /** @type {Promise<unknown>[]} */
    const background = [];
    const ctx = Object.freeze({
      ...context,
      clientAddress: input.clientAddress ?? null,
      baseUrl: input.baseUrl,
      /** @param {unknown} promise */
      waitUntil: (promise) => void background.push(Promise.resolve(promise)),
    });

    const response = await handler(ctx, actions.requestFrom(input, getSignal));
    if (!(response instanceof Response) || response.type === "error") throw new TypeError("an endpoint must return a Response");
    const head = { status: response.status, headers: [...response.headers] };
    /** @type {WireBody} */
    let whole = null;
    /** @param {WireBody} body */
    async function respond(body) {
      if (background.length === 0 && !(body && ("stream" in body || "pipe" in body))) {
        whole = body;
        return;
      }
      const isComplete = await actions.request({ op: "respond", ...head, body }).catch((error) => {
        throw new Error(`its response is incomplete: ${error.message}`);
      });
      if (!isComplete) disconnect();
    }
    const { result, sent } = actions.bodies.send(actions.contentOf(response), respond);
    const outcomes = await Promise.allSettled([result, sent]);
    while (background.length > 0) outcomes.push(...(await Promise.allSettled(background.splice(0))));
    for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
    return { ...head, body: whole };
  };
};
