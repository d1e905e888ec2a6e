// The components that the views share.
/** @import { Child } from "./dom.js" */
import { ApiError } from "./api.js";
import { h, patch, show } from "./dom.js";
import { clip, time } from "./format.js";

/** Longer JSON is shown without colours, which would take one element per token. */
const HIGHLIGHT_CHARS = 100_000;

/**
 * @param {Child} title
 * @param {Child} subtitle
 * @param {Child[]} actions
 */
export const heading = (title, subtitle, ...actions) =>
  h("header", { class: "heading" }, h("div", {}, h("h1", {}, title), h("p", {}, subtitle)), h("div", { class: "actions" }, ...actions));

/**
 * @param {string} title
 * @param {Child} aside
 * @param {Child[]} body
 */
export const card = (title, aside, ...body) =>
  h("section", { class: "card", "aria-label": title }, h("header", {}, h("h2", {}, title), h("div", { class: "actions" }, aside)), ...body);

/**
 * @param {string} text
 * @param {"good" | "warn" | "bad" | "accent" | "plain"} tone
 */
export const badge = (text, tone = "plain") => h("span", { class: `badge ${tone}` }, text);

/** @param {Child[]} text */
export const muted = (...text) => h("span", { class: "muted" }, ...text);

/** @param {Child[]} text */
export const code = (...text) => h("code", {}, ...text);

/**
 * @param {string} title
 * @param {Child[]} advice
 */
export const empty = (title, ...advice) => h("div", { class: "empty" }, h("strong", {}, title), h("p", {}, ...advice));

/**
 * Stands in for something that the address names, but that does not exist.
 * @param {string} kind
 * @param {string} name
 */
export const missing = (kind, name) => empty(`There is no ${kind} '${name}'`, "A deployment may have removed it, or your token may not show it.");

/**
 * @param {"info" | "warn" | "bad"} tone
 * @param {Child[]} text
 */
export const notice = (tone, ...text) => h("div", { class: `notice ${tone}`, role: "status" }, ...text);

/**
 * The result of something that the user did. It is dated, because it stays beside live figures.
 * @param {"info" | "warn" | "bad"} tone
 * @param {number} at
 * @param {Child[]} text
 */
export const outcome = (tone, at, ...text) => notice(tone, h("small", {}, time(at)), ...text);

/**
 * @param {string} label
 * @param {Child} value
 * @param {Child} detail
 */
export const stat = (label, value, detail) =>
  h("div", { class: "stat", role: "group", "aria-label": label }, muted(label), h("strong", {}, value), h("small", {}, detail));

/**
 * @param {Child[]} columns
 * @param {Child[][]} rows
 */
export function table(columns, rows) {
  const head = h("thead", {}, h("tr", {}, columns.map((column) => h("th", { scope: "col" }, column))));
  const body = h("tbody", {}, rows.map((cells) => h("tr", {}, cells.map((cell) => h("td", {}, cell)))));
  return h("div", { class: "scroll" }, h("table", {}, head, body));
}

/**
 * The list beside a view that chooses its table, function or derived value.
 * @param {[title: string, items: { name: string, href: string }[], options?: { isFolded: boolean }][]} sections
 * @param {string | undefined} current
 */
export function picker(sections, current) {
  const shown = sections.filter(([, items]) => items.length > 0);
  const lists = shown.map(([title, items, options]) => {
    const links = items.map(({ name, href }) => h("a", { href, title: name, "aria-current": name === current && "page" }, name));
    if (!options?.isFolded) return [h("h2", {}, title), ...links];
    return h("details", { open: items.some(({ name }) => name === current) }, h("summary", {}, title), links);
  });
  return h("nav", { class: "picker", "aria-label": sections.map(([title]) => title).join(" and ") }, lists);
}

/** @param {unknown} value */
export function json(value) {
  const text = JSON.stringify(value, null, 2) ?? "null";
  const block = h("pre", { class: "json", tabindex: 0 });
  // Splitting on one capture group puts the tokens at the odd positions.
  const parts = text.length > HIGHLIGHT_CHARS ? [text] : text.split(/("(?:[^"\\]|\\.)*":?|[\w.+-]+)/);
  parts.forEach((part, index) => {
    const kind = part.endsWith(":") ? "key" : part.startsWith('"') ? "string" : "literal";
    block.append(index % 2 ? h("span", { class: kind }, part) : part);
  });
  return block;
}

/**
 * A value as one line of JSON.
 * @param {unknown} value
 */
export const inline = (value, length = 200) => code(clip(JSON.stringify(value) ?? "", length));

/**
 * @param {unknown} error
 * @param {boolean} changes Whether the failed request would have changed something.
 */
export function failure(error, changes = false) {
  const box = h("div", { class: "notice bad", role: "alert" });
  if (!(error instanceof ApiError)) {
    show(box, error instanceof Error ? error.message : String(error));
    return box;
  }
  const { code: name, detail, errors = [], data, outcome } = error.problem;
  show(
    box,
    h("p", {}, code(name), " ", detail),
    errors.map((one) => h("p", {}, code(one.pointer), " ", one.detail)),
    data !== undefined && name !== "fault:invalid-row" && h("details", { open: name.startsWith("fault:") }, h("summary", {}, "Data"), json(data)),
    changes && outcome === "unknown" && h("p", {}, "The change may have been applied. Check before you try again."),
  );
  return box;
}

/**
 * Buttons for paging through a list.
 * @template Page
 * @param {() => void} onTurn
 * @param {Page[]} all The pages from the first to the current one. The pager changes this array.
 */
export function pager(onTurn, all) {
  /** @type {Page | undefined} */
  let next;
  const label = muted();
  const back = h("button", { onclick: () => turn(() => all.pop()) }, "Previous");
  const forward = h("button", { onclick: () => turn(() => next && all.push(next)) }, "Next");
  const element = h("div", { class: "actions" }, label, back, forward);
  /** @param {Page | undefined} page The following page, if there is one. */
  function setNext(page) {
    next = page;
    back.disabled = all.length === 1;
    forward.disabled = !next;
    patch(label, `Page ${all.length}`);
  }
  /** @param {() => unknown} move */
  function turn(move) {
    move();
    setNext(undefined);
    onTurn();
    const list = element.closest("section");
    if (list && list.getBoundingClientRect().top < 0) list.scrollIntoView();
  }
  setNext(undefined);
  return {
    element,
    all,
    current: () => all[all.length - 1],
    reset: (/** @type {Page} */ first) => turn(() => all.splice(0, all.length, first)),
    setNext,
  };
}
