// The inputs that choose the user as whom a function runs.
/** @import { Claims } from "./types.js" */
import { h } from "./dom.js";
import { parseObject } from "./values.js";
import { muted } from "./widgets.js";

/** The inputs keep their text from one function to the next. */
const last = { id: "", claims: "" };

export function callerInputs() {
  /** @type {(key: keyof typeof last, label: string, hint: string) => HTMLElement} */
  const field = (key, label, hint) => {
    const id = `caller-${key}`;
    const input = h("input", { id, value: last[key], autocomplete: "off", spellcheck: "false" });
    input.addEventListener("input", () => {
      last[key] = input.value;
    });
    return h("div", { class: "field" }, h("div", {}, h("label", { for: id }, label), muted(h("small", {}, hint))), input);
  };
  const fields = [field("id", "User id", "empty for your own token"), field("claims", "Other claims", 'such as {"role": "editor"}')];
  return {
    element: h("details", { open: Boolean(last.id || last.claims) }, h("summary", {}, "Run as a user"), h("div", { class: "editor" }, fields)),
    /** @returns {Claims | undefined} `undefined` for the administrator. */
    read() {
      const [sub, claims] = [last.id.trim(), last.claims.trim()];
      if (sub) return { ...parseObject(claims || "{}", "Other claims"), sub };
      if (claims) throw new Error("Enter a user id, or remove the other claims.");
      return undefined;
    },
  };
}
