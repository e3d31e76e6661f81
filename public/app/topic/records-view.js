/** A topic's Records tab: one page at a time from all its segments, by default the newest records. */
import { choiceRow, element, setText } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { recordRow } from "../record-row.js";
import { errorMessage, RequestError } from "../requests.js";
import { readTopic } from "./api.js";
import { nounOf } from "./layout.js";

const PAGE_RECORDS = 50;
const PAGE_BYTES = 1024 * 1024;
const OLDEST = { seq: 0 };
const NEWEST = { last: PAGE_RECORDS };

export async function showTopicRecordsView(container, { name, stream: topic, signal }) {
  const head = await topic.waitForHead();
  if (signal.aborted) return;
  const noun = nounOf(topic.layout);
  const list = element("div", { class: "records" });
  const empty = element("div", { class: "empty", hidden: true });
  const status = element("p", { class: "list-status", role: "status" }, "Reading…");
  let mode = modeFor(head.contentType);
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
    element("div", { class: "view-bar" }, element("span", { class: "hint view-note" }, `Each row starts with ${noun}:offset.`), modes),
    element("div", { class: "panel table-panel" }, list, empty),
    element("div", { class: "list-foot" }, status, element("div", { class: "pager" }, pager)),
  );

  const showEmpty = (title, text) => {
    list.replaceChildren();
    empty.replaceChildren(element("h2", {}, title), element("p", {}, text));
  };
  const showPage = ({ records, position, isUpToDate, isClosed }) => {
    next = isClosed || records.length === 0 ? null : { position };
    list.replaceChildren(...records.map((record) => recordRow(record, { name, mode })));
    if (records.length === 0) showEmpty("No records here", isClosed ? "The topic is closed." : "New records appear in the live tail.");
    delete status.dataset.state;
    setText(status, `${formatNumberOf(records.length, "record")}${isUpToDate ? ", the end" : "; newer ones follow"}`);
  };
  const showProblem = (error) => {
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
    const [result] = await Promise.allSettled([readTopic({ name, start: trail.at(-1), count: PAGE_RECORDS, bytes: PAGE_BYTES, signal })]);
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
