/** The checkboxes of the form that issues a token. */
import { element, withDraftKey } from "../dom.js";

export function checkbox(value, label, isAvailable, isChecked = false, hint = null) {
  const input = element("input", { type: "checkbox", disabled: !isAvailable, checked: isAvailable && isChecked });
  const text = element("span", {}, label, hint === null ? null : element("span", { class: "hint" }, hint));
  return { value, label, input, node: element("label", { class: "checkbox" }, input, text) };
}

export function checkboxGroup(legend, boxes) {
  for (const { input, label } of boxes) withDraftKey(input, `${legend}: ${label}`);
  const nodes = boxes.map(({ node }) => node);
  return element("fieldset", { class: "checkboxes" }, element("legend", {}, legend), nodes);
}

export function chosen(boxes) {
  return boxes.filter(({ input }) => input.checked).map(({ value }) => value);
}
