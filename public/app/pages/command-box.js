/** Shell commands with a button that copies them. */
import { showToast } from "../dialogs.js";
import { element } from "../dom.js";

export function makeCommandBox(text) {
  const code = element("pre", { class: "command", tabindex: "0" }, text);
  const copy = element("button", { type: "button", onclick: () => copyText(text, code) }, "Copy");
  return element("div", { class: "command-box" }, code, copy);
}

/** Copies the text. If clipboard access is denied, selects it so that the user can copy it. */
async function copyText(text, node) {
  try {
    await navigator.clipboard.writeText(text);
    showToast("Copied");
  } catch {
    getSelection()?.selectAllChildren(node);
    showToast("Selected; press Ctrl+C to copy");
  }
}
