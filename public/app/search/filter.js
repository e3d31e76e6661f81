/** What to search for, and its form. */
import { element, field, setText } from "../dom.js";
import { nodeNowMs } from "../node-clock.js";
import { parseRoute, streamHref } from "../routes.js";
import { timeParameter } from "../streams-api.js";
import { explainHeader, explainKey, isCondition, parseTime, readRange, readTerms } from "./terms.js";

/** A condition that lacks its first dot, or has `$` before it. It is searched as text, because logs have such text. */
const BARE_CONDITION = /^(?:\$\.)?([\p{L}_@][\p{L}\p{N}_@.[\]-]*\s*(?:[!=<>]=|[=<>~])\s*[^\s=].*)/u;
/** A path, and a word or a colon where its operator should be. */
const WORD_OPERATOR = /^\$?(\.[\p{L}_@][^\s:=!<>~]*)(?::\s*|\s+is\s+(not\s+)?)(\S.*)/iu;

/** It belongs to a page, and so outlasts a change of tab. It is also in the address, to outlast a reload and to be shared. */
export class RecordFilter {
  /** As they were typed, without surrounding spaces. The times are in UTC, so that a link means the same in every time zone. */
  values = { text: "", key: "", header: "", since: "", until: "" };

  /** The parameters of a search, or null if there is nothing to match. Throws if no record could match. */
  get terms() {
    return readTerms(this.values);
  }

  /** The parameters for the range of time, or null if it has no bounds. Throws if no record could be in it. */
  get range() {
    return readRange(this.values, nodeNowMs());
  }

  get hasTerms() {
    const { text, key, header } = this.values;
    return text + key + header !== "";
  }

  get isEmpty() {
    return Object.values(this.values).join("") === "";
  }

  /** Takes the filter of a route, if that has one. Returns whether anything changed. */
  follow({ filter, from, position }) {
    // The link of a match shows it among its neighbours.
    if (filter === undefined && from === null && position === undefined) return false;
    const before = JSON.stringify(this.values);
    for (const name of Object.keys(this.values)) this.values[name] = filter?.[name].trim() ?? "";
    return JSON.stringify(this.values) !== before;
  }

  /** Adds no entry to the browser's history. */
  showInAddress() {
    const { name, segment, view, from, position } = parseRoute(location.hash);
    const href = streamHref(name, { segment, view, ...(this.isEmpty ? { from, position } : this.values) });
    if (href !== location.hash) history.replaceState(history.state, "", href);
  }
}

/** Returns the input, and a function that reads its time. That stays exactly as it was given until the user changes it. */
function makeTimeInput(given) {
  const ms = parseTime(given);
  const input = element("input", { type: "datetime-local", step: ms % 1000 > 0 ? "0.001" : "1", max: "9999-12-30T00:00" });
  if (!Number.isNaN(ms)) input.value = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, -1);
  const shown = input.value;
  const read = () => {
    if (input.value === "") return "";
    return input.value === shown ? given : timeParameter(new Date(input.value).getTime());
  };
  return { input, read };
}

function makeTextInput(given, placeholder) {
  const input = element("input", { type: "search", autocomplete: "off", autocapitalize: "off", spellcheck: "false", placeholder });
  input.value = given;
  return { input, read: () => input.value.trim() };
}

/** Returns what to type if a text was probably meant as a condition, or else null. */
function remedyFor(text) {
  if (isCondition(text)) return null;
  const [, path, not, value] = WORD_OPERATOR.exec(text) ?? [];
  if (path !== undefined) return `use an operator: ${path} ${not ? "!=" : "="} ${value}`;
  const [, condition] = BARE_CONDITION.exec(text) ?? [];
  return condition === undefined ? null : `start with a dot: .${condition}`;
}

/** Returns `{ node, show(text) }`. It is hidden unless the text was probably meant as a condition. */
export function makeConditionHint() {
  const node = element("p", { class: "filter-hint", "aria-live": "polite" });
  const show = (text) => {
    const remedy = remedyFor(text.trim());
    node.hidden = remedy === null;
    setText(node, node.hidden ? "" : `This looks for the text. To compare a field, ${remedy}`);
  };
  return { node, show };
}

/** Calls `onChange` when the form is submitted or emptied. Typing starts nothing, because a search may read the whole stream. */
export function makeFilterForm(filter, { isLive = false, onChange }) {
  const { text, key, header, since, until } = filter.values;
  const fields = [
    { name: "text", label: "Filter", ...makeTextInput(text, "text, or .field = value") },
    { name: "key", label: "With key", ...makeTextInput(key, "the whole key") },
    { name: "header", label: "With header", ...makeTextInput(header, "name: value") },
  ];
  if (!isLive)
    fields.push({ name: "since", label: "Since", ...makeTimeInput(since) }, { name: "until", label: "Until", ...makeTimeInput(until) });
  const conditionHint = makeConditionHint();
  const termsHint = element("p", { class: "filter-hint", "aria-live": "polite" });
  const showHints = () => {
    conditionHint.show(filter.values.text);
    setText(termsHint, [explainKey(filter.values.key), explainHeader(filter.values.header)].filter(Boolean).join(" "));
    termsHint.hidden = termsHint.textContent === "";
  };
  const apply = (event) => {
    event.preventDefault();
    for (const { name, read } of fields) filter.values[name] = read();
    filter.showInAddress();
    showHints();
    onChange();
  };
  const oninput = (event) => {
    if (!filter.isEmpty && fields.every(({ input }) => input.value === "")) apply(event);
  };
  const form = element(
    "form",
    { class: "filter-form", role: "search", onsubmit: apply, oninput },
    fields.map(({ label, input }) => field(label, input)),
    element("button", { type: "submit", class: "primary" }, isLive ? "Apply" : "Search"),
    isLive ? [] : element("button", { type: "submit", onclick: () => form.reset() }, "Show all"),
    conditionHint.node,
    termsHint,
  );
  showHints();
  return form;
}
