// better-auth's server API, for actions and endpoints.

import { runWithAdapter, runWithRequestState } from "@better-auth/core/context";

/** @import { Context } from "@flower/sdk" */
/** @import { Node } from "./node.js" */
/** @import { Origin } from "./rows.js" */
/** @import { Unchecked } from "./where.js" */

const OUTER = Symbol("outer request");

/**
 * The context for a request's hooks. Their calls of the server API run within that request, not after it.
 * @type {(ctx: Context, node: Node) => Context}
 */
export const hookContext = (ctx, { origin }) => Object.freeze({ ...ctx, [OUTER]: origin });

/**
 * Each call is a request with an instance of its own. Those with one context run in turn, because the
 * library's stand-in for AsyncLocalStorage tracks one at a time.
 * @param {(ctx: Context, outer?: Origin) => Node} newNode
 * @param {(ctx: Context, node: Node, route: string) => Promise<{ instance: Unchecked, begin(): Promise<void> }>} prepare
 * @returns {import("./index.js").Logins["authApi"]}
 */
export function serverApi(newNode, prepare) {
  /** @type {WeakMap<Context, Promise<unknown>>} */
  const lastCalls = new WeakMap();

  /** @type {(ctx: Context & { [OUTER]?: Origin }, name: string, input: unknown) => Promise<unknown>} */
  async function run(ctx, name, input) {
    const node = newNode(ctx, ctx[OUTER]);
    const { instance, begin } = await prepare(ctx, node, name);
    if (!Object.hasOwn(instance.api, name)) throw new TypeError(`better-auth has no method '${name}'; check the name, and give flowerAuth() its plugin`);
    await begin();
    const call = () => instance.api[name](input);
    // The library would otherwise use the outer request's adapter, and the store would apply the rules of that route.
    const outcome = ctx[OUTER] ? runWithAdapter((await instance.$context).adapter, () => runWithRequestState(new WeakMap(), call)) : call();
    await Promise.allSettled([outcome]);
    await node.settled();
    // The library may have taken a failed read for an invalid key or a missing session.
    if (node.failures.length > 0) throw node.failures[0];
    return outcome;
  }

  return async (ctx, use) => {
    if (typeof ctx?.query !== "function" || typeof use !== "function") throw new TypeError("call authApi(ctx, (api) => …) in an action or an endpoint");
    const method = (/** @type {string} */ name) => (/** @type {unknown} */ input) => {
      const call = Promise.allSettled([lastCalls.get(ctx)]).then(() => run(ctx, name, input));
      lastCalls.set(ctx, call);
      return call;
    };
    return use(/** @type {Unchecked} */ (new Proxy({}, { get: (_, name) => (typeof name === "string" && name !== "then" ? method(name) : undefined) })));
  };
}
