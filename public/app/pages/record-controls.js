/** What the Records and Live tail tabs of streams and topics share: the filter and the jump to a time. */
import { element, field } from "../dom.js";
import { parseFieldFilter } from "../field-filter.js";
import { formatNumberOf } from "../format.js";

const DEBOUNCE_MS = 200;
const MIB = 1024 * 1024;

/** The text that records must contain, or a condition on a JSON field. It belongs to a page, and so outlasts a change of tab or position. */
export class RecordFilter {
  #text = "";
  #matchesField = null;

  get text() {
    return this.#text;
  }

  set text(text) {
    this.#text = text;
    this.#matchesField = parseFieldFilter(text);
  }

  get isOn() {
    return this.text !== "";
  }

  /** How much one page reads. With a filter it reads more, because it shows only the matches. */
  get pageLimits() {
    return this.isOn ? { count: 1000, bytes: 4 * MIB } : { count: 50, bytes: MIB };
  }

  /** A text is compared with the key, the headers and a text body, ignoring case. */
  matches(record) {
    if (!this.isOn) return true;
    const { decoded_key: key = record.key, decoded: body = record.body, headers = [] } = record;
    if (this.#matchesField !== null) return this.#matchesField(body);
    const wanted = this.text.toLowerCase();
    const texts = [key, body, ...headers.flatMap(({ name, value }) => [name, value])];
    return texts.some((text) => typeof text === "string" && text.toLowerCase().includes(wanted));
  }
}

/** Calls `onChange` once the user pauses. */
export function makeFilterInput(filter, onChange, signal) {
  const input = element("input", {
    type: "search",
    class: "record-filter",
    "aria-label": "Filter",
    placeholder: "Filter: text, or .field = value",
    title: "Text in the key, headers or body; or a JSON field such as .user.id with =, !=, <, <=, >, >= or ~ (contains)",
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
  });
  input.value = filter.text;
  let typing = null;
  input.addEventListener("input", () => {
    clearTimeout(typing);
    typing = setTimeout(() => {
      filter.text = input.value;
      if (!signal.aborted) onChange();
    }, DEBOUNCE_MS);
  });
  return input;
}

/** The user enters local time, as the rows show it. */
export function makeTimeInput() {
  const input = element("input", { type: "datetime-local", step: "1", required: true, max: "9999-12-30T00:00" });
  // The browser accepts only a complete time, so start with one.
  const now = new Date();
  input.value = new Date(now.getTime() - now.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
  return input;
}

/** Calls `onJump` with Unix milliseconds. */
export function makeTimeForm(onJump) {
  const input = makeTimeInput();
  const onsubmit = (event) => {
    event.preventDefault();
    onJump(new Date(input.value).getTime());
  };
  return element("form", { class: "go-form", onsubmit }, field("From time", input), element("button", { type: "submit" }, "Jump"));
}

/** What a page shows if the filter hides all of its records. */
export function noMatches(records) {
  return [
    element("h2", {}, `No match in ${formatNumberOf(records.length, "record")}`),
    element("p", {}, "The filter applies to one page at a time. The buttons below move to other records."),
  ];
}
