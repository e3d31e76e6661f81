/** The one box that finds jobs. Typing starts no search, because a search may read a whole backlog. */
import { element, setText } from "../../dom.js";
import { makeConditionHint } from "../../search/filter.js";
import { parseRef } from "../refs.js";
import { hintFor, problemOf } from "../search/query.js";
import { parseQuery } from "../search/query-parser.js";

/** `onSubmit` gets the text. `onSearch` gets an empty text or a reference as soon as it is typed. Returns `{ node, show(text) }`. */
export function makeSearchBox(onSearch, onSubmit) {
  const oninput = () => {
    const text = input.value.trim();
    if (text === "" || parseRef(text) !== null) onSearch(text);
  };
  const onsubmit = (event) => {
    event.preventDefault();
    onSubmit(input.value.trim());
  };
  const input = element("input", {
    id: "search",
    type: "search",
    placeholder: "Reference, id, key or text",
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
    "aria-label": "Find jobs",
    "aria-describedby": "search-hint",
    oninput,
  });
  const [id, key, condition] = ["id:order-7", "key:acme SMTP", ".shop = 7"].map((example) => element("code", {}, example));
  const hint = element("p", { id: "search-hint", class: "hint" }, "Or try ", id, ", ", key, " or ", condition);
  const advice = element("p", { class: "hint", role: "status", hidden: true });
  const conditionHint = makeConditionHint();
  const node = element(
    "form",
    { role: "search", class: "job-search", onsubmit },
    input,
    element("button", { type: "submit" }, "Search"),
    hint,
    advice,
    conditionHint.node,
  );
  const show = (text) => {
    input.value = text;
    const isError = problemOf(text) !== null;
    advice.className = isError ? "form-problem" : "hint";
    advice.role = isError ? "alert" : "status";
    setText(advice, hintFor(text));
    advice.hidden = advice.textContent === "";
    conditionHint.show(parseQuery(text).text);
  };
  return { node, show };
}
