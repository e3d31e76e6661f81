/** What the Records tabs of streams and topics share: the size of a page and the jump to a time. */
import { element, field } from "../dom.js";

export const PAGE_LIMITS = { count: 50, bytes: 1024 * 1024 };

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
