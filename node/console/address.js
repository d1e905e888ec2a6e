// The page's address, `#/VIEW/ITEM?partition=NAME`, which also holds a view's filters.
/** @import { Context } from "./types.js" */

export function address() {
  const [path, query] = location.hash.slice(1).split("?");
  const [, view, item = ""] = path.split("/");
  const params = new URLSearchParams(query);
  return { view, item: new URLSearchParams(`item=${item}`).get("item") ?? "", params, partition: params.get("partition") ?? "_" };
}

/**
 * @param {string} partition
 * @returns {Context["link"]}
 */
export const linker = (partition) => (view, item, params) => {
  const entries = Object.entries({ partition: partition === "_" ? [] : partition, ...params });
  const query = String(new URLSearchParams(entries.flatMap(([name, values]) => [values].flat().map((value) => [name, value]))));
  return `#/${view}${item ? `/${encodeURIComponent(item)}` : ""}${query ? `?${query}` : ""}`;
};

/**
 * Records the open view's settings without navigating, so that they survive a reload and a deployment.
 * @param {Record<string, string | string[]>} params
 * @param {unknown} [state] Becomes `history.state`, which a copied address does not carry.
 */
export function remember(params, state) {
  const { view, item, partition } = address();
  history.replaceState(state, "", linker(partition)(view, item, params));
}
