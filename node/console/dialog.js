// Modal forms.
/** @import { Child } from "./dom.js" */
import { h, show } from "./dom.js";
import { failure, notice } from "./widgets.js";

/**
 * @typedef {object} Task
 * @property {AbortSignal} signal Aborted when the dialog closes.
 * @property {(text: string) => void} progress Shows how far the task has come.
 */

/**
 * Opens a modal form. It closes when `submit` succeeds, and shows the error if it fails. Without `submit`, it only shows `body`.
 * @param {object} options
 * @param {string} options.title
 * @param {string} options.action The label of the button.
 * @param {boolean} [options.danger]
 * @param {(task: Task) => Promise<unknown>} [options.prepare] Fills the body from the node. Nothing can be submitted until it has succeeded.
 * @param {(task: Task) => Promise<unknown>} [options.submit]
 * @param {Child[]} body
 */
export function dialog({ title, action, danger, prepare, submit }, ...body) {
  const open = new AbortController();
  const outcome = h("div");
  const confirm = h("button", { class: danger ? "danger" : "primary", disabled: Boolean(prepare && submit) }, action);
  /** @type {Task} */
  const task = { signal: open.signal, progress: (text) => show(outcome, notice("info", text)) };
  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (confirm.disabled) return;
    confirm.disabled = true;
    show(outcome);
    try {
      await submit?.(task);
      element.close();
    } catch (error) {
      show(outcome, failure(error, true));
      confirm.disabled = false;
    }
  }
  function onclose() {
    open.abort();
    element.remove();
  }
  const cancel = h("button", { type: "button", onclick: () => element.close() }, "Cancel");
  const form = h("form", { onsubmit }, h("h2", {}, title), h("div", { class: "body" }, ...body), outcome, h("footer", {}, submit && cancel, confirm));
  const element = h("dialog", { "aria-label": title, onclose }, form);
  document.body.append(element);
  element.showModal();
  prepare?.(task).then(
    () => {
      show(outcome);
      confirm.disabled = false;
    },
    (error) => show(outcome, failure(error)),
  );
}
