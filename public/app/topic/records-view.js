/** A topic's Records tab: one page at a time from all its segments, by default the newest records. */

import { choiceRow, element, setText } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { deniedNotice } from "../pages/page-parts.js";
import { makeTimeForm, PAGE_LIMITS } from "../pages/record-controls.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { recordHeadings, recordRow } from "../record-row.js";
import { errorMessage, isDenied, RequestError } from "../requests.js";
import { timeParameter } from "../streams-api.js";
import { readTopic } from "./api.js";
import { readEarlier } from "./earlier-records.js";
import { nounOf } from "./layout.js";

const OLDEST = { seq: 0 };
const NEWEST = { last: PAGE_LIMITS.count };

export async function showTopicRecordsView(container, { name, stream: topic, signal }) {
  const head = await topic.waitForHead();
  if (signal.aborted) return;
  const noun = nounOf(topic.layout);
  const list = element("div", { class: "records" });
  const empty = element("div", { class: "empty", hidden: true });
  const status = element("p", { class: "list-status", role: "status" }, "Reading…");
  let mode = modeFor(head.contentType, head.hasSchema);
  /** Where this page starts, as `readPage` takes it. */
  let start = NEWEST;
  /** Where the next page starts, or null if that is unknown. */
  let next = null;
  let shown = null;
  let mustRetry = false;

  const button = (label, startOf) => element("button", { type: "button", onclick: () => load({ ...startOf() }) }, label);
  const previous = button("Previous", () => (shown.records.length === 0 ? NEWEST : { before: shown }));
  const following = button("Next", () => next);
  const pager = [button("First", () => OLDEST), previous, following, button("Latest", () => NEWEST)];
  const modes = choiceRow("Show bodies as", BODY_MODES, mode, (chosen) => {
    mode = chosen;
    for (const row of list.children) row.showAs(chosen);
  });
  container.append(
    element(
      "div",
      { class: "view-bar" },
      makeTimeForm((sinceMs) => load({ since: timeParameter(sinceMs) })),
      modes,
    ),
    element("div", { class: "panel table-panel", "data-topic": true }, recordHeadings(`${noun}:offset`), list, empty),
    element("div", { class: "list-foot" }, status, element("div", { class: "pager" }, pager)),
  );

  const showEmpty = (title, text) => {
    list.replaceChildren();
    empty.replaceChildren(element("h2", {}, title), element("p", {}, text));
  };
  const showPage = ({ records, position, isUpToDate, isClosed, later }) => {
    // A page that crosses a gap may be empty although records follow.
    next = isClosed || (records.length === 0 && isUpToDate) ? null : { position, page: later };
    list.replaceChildren(...records.map((record) => recordRow(record, { name, mode })));
    if (records.length === 0)
      showEmpty(
        "No records here",
        !isUpToDate
          ? "Next continues after these removed records."
          : isClosed
            ? "The topic is closed."
            : "New records appear in the live tail.",
      );
    delete status.dataset.state;
    setText(status, `${formatNumberOf(records.length, "record")}${isUpToDate ? ", the end" : "; newer ones follow"}`);
  };
  const showProblem = (error) => {
    if (isDenied(error)) return container.replaceChildren(deniedNotice(errorMessage(error)));
    const code = error instanceof RequestError ? error.status : 0;
    const position = code === 410 ? error.headers.get("pico-position") : null;
    next = position === null ? null : { position };
    mustRetry = code < 400 || code >= 500 || code === 429;
    showEmpty(position === null ? "Failed to load records" : "These records were trimmed", error.message);
    status.dataset.state = "bad";
    setText(status, errorMessage(error));
  };
  const load = async (wanted) => {
    start = wanted;
    mustRetry = false;
    previous.disabled = true;
    following.disabled = true;
    const [result] = await Promise.allSettled([readPage(name, start, signal)]);
    if (signal.aborted || start !== wanted) return;
    shown = result.value ?? null;
    if (result.status === "fulfilled") showPage(result.value);
    else showProblem(result.reason);
    empty.hidden = list.children.length > 0;
    previous.disabled = shown === null || shown.isFirst;
    following.disabled = next === null;
  };
  topic.listen(() => {
    if (mustRetry && topic.problem === null) void load(start);
  }, signal);
  await load(NEWEST);
}

/** Besides the starts of a read, it takes `{ before: page }`. Such a page has no position, so Next returns to the kept `{ page }`. */
async function readPage(name, { before, page, ...start }, signal) {
  if (page !== undefined) return page;
  if (before === undefined) return { ...(await readTopic({ name, start, ...PAGE_LIMITS, signal })), isFirst: start.seq === 0 };
  const earlier = await readEarlier(name, before.records[0], PAGE_LIMITS.count, signal);
  return earlier.records.length === 0 ? { ...before, isFirst: true } : { ...earlier, later: before };
}
