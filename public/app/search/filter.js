/** What to search for, and its form. */
import { element, field, setText } from "../dom.js";
import { parseRoute, streamHref } from "../routes.js";
import { timeParameter } from "../streams-api.js";

/** Tells a condition from a text. The node parses it. */
const CONDITION = /^\s*(\.\S|\[\d+\][.\s=]).*[=<>~]/;
/** A condition that lacks its first dot, or has `$` before it. It is searched as text, because logs have such text. */
const BARE_CONDITION = /^(?:\$\.)?([\p{L}_@][\p{L}\p{N}_@.[\]-]*\s*(?:[!=<>]=|[=<>~])\s*[^\s=].*)/u;
/** A path, and a word or a colon where its operator should be. */
const WORD_OPERATOR = /^\$?(\.[\p{L}_@][^\s:=!<>~]*)(?::\s*|\s+is\s+(not\s+)?)(\S.*)/iu;

export const isCondition = (text) => CONDITION.test(text);

/** It belongs to a page, and so outlasts a change of tab. It is also in the address, to outlast a reload and to be shared. */
export class RecordFilter {
  values = { text: "", key: "", header: "", since: "", until: "" };

  /** The parameters of a search, or null if there is nothing to match. */
  get terms() {
    const { text, key, header } = this.values;
    return text + key + header === "" ? null : { key, header, [isCondition(text) ? "where" : "text"]: text };
  }

  /** The parameters for the range of time, or null if it has no bounds. */
  get range() {
    const [since, until] = [this.values.since, this.values.until].map((local) => local && timeParameter(new Date(local).getTime()));
    return since + until === "" ? null : { since, until };
  }

  get isEmpty() {
    return (this.terms ?? this.range) === null;
  }

  /** Takes the filter of a route, if that has one. Returns whether anything changed. */
  follow({ filter, from }) {
    // The link of a match shows it among its neighbours.
    if (filter === undefined && from === null) return false;
    const before = JSON.stringify(this.#parameters);
    const { text = "", key = "", header = "", since = "", until = "" } = filter ?? {};
    this.values = { text, key, header, since: toLocalTime(since), until: toLocalTime(until) };
    return JSON.stringify(this.#parameters) !== before;
  }

  /** Adds no entry to the browser's history. */
  showInAddress() {
    const { name, segment, view, from } = parseRoute(location.hash);
    const href = streamHref(name, { segment, view, from: this.isEmpty ? from : null, ...this.#parameters });
    if (href !== location.hash) history.replaceState(history.state, "", href);
  }

  /** The times are in UTC, so that a link means the same in every time zone. */
  get #parameters() {
    return { ...this.values, ...this.range };
  }
}

/** Returns a time as a `datetime-local` input takes it, or an empty string if it is none. */
function toLocalTime(text) {
  const time = new Date(text);
  if (!(time.getUTCFullYear() >= 1970 && time.getUTCFullYear() < 9999)) return "";
  const local = new Date(time.getTime() - time.getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, "2030-01-31T12:00".length);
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
  const input = (name, attributes) => Object.assign(element("input", { name, ...attributes }), { value: filter.values[name] });
  const verbatim = { type: "search", autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  const text = (name, label, placeholder) => field(label, input(name, { ...verbatim, placeholder }));
  const time = (name, label) => field(label, input(name, { type: "datetime-local", max: "9999-12-30T00:00" }));
  const hint = makeConditionHint();
  const apply = (event) => {
    event.preventDefault();
    Object.assign(filter.values, Object.fromEntries(new FormData(form)));
    filter.showInAddress();
    hint.show(filter.values.text);
    onChange();
  };
  const oninput = (event) => {
    if (!filter.isEmpty && [...new FormData(form).values()].join("") === "") apply(event);
  };
  const form = element(
    "form",
    { class: "filter-form", role: "search", onsubmit: apply, oninput },
    text("text", "Filter", "text, or .field = value"),
    text("key", "With key", "the whole key"),
    text("header", "With header", "name=value"),
    isLive ? [] : [time("since", "Since"), time("until", "Until")],
    element("button", { type: "submit", class: "primary" }, isLive ? "Apply" : "Search"),
    isLive ? [] : element("button", { type: "submit", onclick: () => form.reset() }, "Show all"),
    hint.node,
  );
  hint.show(filter.values.text);
  return form;
}
