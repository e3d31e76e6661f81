/** A topic's Records tab: one page at a time from all its segments, by default the newest records. */
import { choiceRow, element, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { deniedNotice } from "../pages/page-parts.js";
import { makeFilterInput, makeTimeForm, noMatches } from "../pages/record-controls.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { recordHeadings, recordRow } from "../record-row.js";
import { errorMessage, isDenied, RequestError } from "../requests.js";
import { timeParameter } from "../streams-api.js";
import { readTopic } from "./api.js";
import { nounOf } from "./layout.js";

const OLDEST = { seq: 0 };
const NEWEST = Symbol("the newest records");

export async function showTopicRecordsView(container, { name, stream: topic, filter, signal }) {
  const head = await topic.waitForHead();
  if (signal.aborted) return;
  const noun = nounOf(topic.layout);
  const list = element("div", { class: "records" });
  const empty = element("div", { class: "empty", hidden: true });
  const status = element("p", { class: "list-status", role: "status" }, "Reading…");
  let mode = modeFor(head.contentType, head.hasSchema);
  /** Where this page and the pages that led to it start. A position reads only forwards, so Previous needs them. */
  let trail = [];
  /** Where the next page starts, or null if that is unknown. */
  let next = null;
  let mustRetry = false;

  const button = (label, trailOf) => element("button", { type: "button", onclick: () => load(trailOf()) }, label);
  const previous = button("Previous", () => trail.slice(0, -1));
  // The newest records are other ones by the time the user goes back, so their page is left out of the trail.
  const following = button("Next", () => [...trail.filter((start) => start !== NEWEST), next]);
  const pager = [button("First", () => [OLDEST]), previous, following, button("Latest", () => [NEWEST])];
  const modes = choiceRow("Show bodies as", BODY_MODES, mode, (chosen) => {
    mode = chosen;
    for (const row of list.children) row.showAs(chosen);
  });
  container.append(
    element(
      "div",
      { class: "view-bar" },
      makeTimeForm((sinceMs) => load([{ since: timeParameter(sinceMs) }])),
    ),
    element(
      "div",
      { class: "view-bar" },
      makeFilterInput(filter, () => load([...trail]), signal),
      modes,
    ),
    element("div", { class: "panel table-panel", "data-topic": true }, recordHeadings(`${noun}:offset`), list, empty),
    element("div", { class: "list-foot" }, status, element("div", { class: "pager" }, pager)),
  );

  const showEmpty = (title, text) => {
    list.replaceChildren();
    empty.replaceChildren(element("h2", {}, title), element("p", {}, text));
  };
  const showPage = ({ records, position, isUpToDate, isClosed }) => {
    // A page that crosses a gap may be empty although records follow.
    next = isClosed || (records.length === 0 && isUpToDate) ? null : { position };
    const matches = records.filter((record) => filter.matches(record));
    list.replaceChildren(...matches.map((record) => recordRow(record, { name, mode })));
    if (records.length === 0)
      showEmpty(
        "No records here",
        !isUpToDate
          ? "Next continues after these removed records."
          : isClosed
            ? "The topic is closed."
            : "New records appear in the live tail.",
      );
    else if (matches.length === 0) empty.replaceChildren(...noMatches(records));
    delete status.dataset.state;
    const matching = filter.isOn ? `${formatCount(matches.length)} matching in ` : "";
    setText(status, `${matching}${formatNumberOf(records.length, "record")}${isUpToDate ? ", the end" : "; newer ones follow"}`);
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
    trail = wanted;
    mustRetry = false;
    previous.disabled = true;
    following.disabled = true;
    const limits = filter.pageLimits;
    const start = trail.at(-1) === NEWEST ? { last: limits.count } : trail.at(-1);
    const [result] = await Promise.allSettled([readTopic({ name, start, ...limits, signal })]);
    if (signal.aborted || trail !== wanted) return;
    if (result.status === "fulfilled") showPage(result.value);
    else showProblem(result.reason);
    empty.hidden = list.children.length > 0;
    previous.disabled = trail.length < 2;
    following.disabled = next === null;
  };
  topic.listen(() => {
    if (mustRetry && topic.problem === null) void load(trail);
  }, signal);
  await load([NEWEST]);
}
