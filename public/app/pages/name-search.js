/** The search box above a list of names. */
import { element } from "../dom.js";
import { typedText } from "../typed-values.js";

const DEBOUNCE_MS = 200;

/** Calls `onSearch` with the text once the user pauses. `show` sets the text, unless the user is typing. */
export function makeNameSearch(label, placeholder, onSearch, signal) {
  const input = element("input", {
    id: "search",
    type: "search",
    class: "mono",
    placeholder,
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
    "aria-describedby": "search-hint",
  });
  const node = element(
    "div",
    { class: "search-row" },
    element("label", { for: "search" }, label),
    input,
    element("span", { id: "search-hint", class: "hint" }, "Press ", element("kbd", {}, "/"), " to search"),
  );
  let typing = null;
  input.addEventListener("input", () => {
    clearTimeout(typing);
    typing = setTimeout(() => onSearch(typedText(input)), DEBOUNCE_MS);
  });
  signal.addEventListener("abort", () => clearTimeout(typing));
  const show = (text) => {
    if (document.activeElement !== input && typedText(input) !== text) input.value = text;
  };
  return { node, show };
}
