// Builds DOM nodes. Strings always become text nodes, so stored data is never parsed as markup.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | (Leaf | Leaf[])[]} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => void)>} Attributes */

/** @param {Child[]} children */
const nodes = (children) =>
  children.flat(2).flatMap((child) => {
    if (child instanceof Node) return [child];
    return child || child === 0 ? [document.createTextNode(String(child))] : [];
  });

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.replace(/^on/, ""), value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const node of nodes(children)) element.append(node);
  return element;
}

/**
 * An HTML element. Attributes such as `onclick` take functions.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/**
 * An SVG element.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/**
 * Replaces an element's children.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function show(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * Like `show`, but keeps the parts that have not changed, and with them the focus, selection and
 * scroll position. A kept element keeps its old listeners, so those must depend only on the element's
 * own attributes and contents.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, ...children) {
  const next = nodes(children);
  const current = Array.from(parent.childNodes);
  for (const extra of current.slice(next.length)) extra.remove();
  next.forEach((node, index) => {
    const old = current[index];
    if (!old) parent.append(node);
    else if (old.isEqualNode(node)) return;
    else if (old instanceof Element && old.tagName !== "BUTTON" && old.cloneNode().isEqualNode(node.cloneNode())) {
      patch(old, Array.from(node.childNodes));
    } else old.replaceWith(node);
  });
}
