/** A topic's Records tab: one page at a time from all its segments, by default the newest records. */

import { choiceRow, element, setText } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { deniedNotice } from "../pages/page-parts.js";
import { makeTimeForm } from "../pages/record-controls.js";
import { makeTrimNotice, removeTrimmedRows } from "../pages/trimmed-rows.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { recordHeadings, recordRow } from "../record-row.js";
import { errorMessage, isDenied, RequestError } from "../requests.js";
import { streamHref } from "../routes.js";
import { nounOf } from "./layout.js";
import { FIRST_POSITION, positionAtTime, positionBefore, readPageAt } from "./page-position.js";

/** `position` is as `page-position.js` describes it. */
export async function showTopicRecordsView(container, { name, position, stream: topic, signal, navigate }) {
  const head = await topic.waitForHead();
  if (signal.aborted) return;
  const noun = nounOf(topic.layout);
  const list = element("div", { class: "records" });
  const empty = element("div", { class: "empty", hidden: true });
  const status = element("p", { class: "list-status", role: "status" }, "Reading…");
  let mode = modeFor(head.contentType, head.hasSchema);
  /** Where the next page starts, or null if that is unknown. */
  let next = null;
  let isAtEnd = false;
  let latestRead = null;
  let mustRetry = false;
  const trimNotice = makeTrimNotice();

  const goTo = (wanted) => {
    if (wanted !== position) return navigate(streamHref(name, { view: "records", position: wanted }));
    trimNotice.clear();
    void load();
  };
  const button = (label, positionOf) => element("button", { type: "button", onclick: () => goTo(positionOf()) }, label);
  const previous = button("Previous", () => (list.children.length === 0 ? null : positionBefore(list.firstElementChild.record)));
  const following = button("Next", () => next);
  const pager = [button("First", () => FIRST_POSITION), previous, following, button("Latest", () => null)];
  const modes = choiceRow("Show bodies as", BODY_MODES, mode, (chosen) => {
    mode = chosen;
    for (const row of list.children) row.showAs(chosen);
  });
  container.append(
    element(
      "div",
      { class: "view-bar" },
      makeTimeForm((sinceMs) => goTo(positionAtTime(sinceMs))),
      modes,
    ),
    element("div", { class: "panel table-panel", "data-topic": true }, recordHeadings(`${noun}:offset`), trimNotice.node, list, empty),
    element("div", { class: "list-foot" }, status, element("div", { class: "pager" }, pager)),
  );

  const showEmpty = (title, text) => {
    list.replaceChildren();
    empty.replaceChildren(element("h2", {}, title), element("p", {}, text));
  };
  const showCount = () =>
    setText(status, `${formatNumberOf(list.children.length, "record")}${isAtEnd ? ", the end" : "; newer ones follow"}`);
  const showPage = ({ records, position: end, isUpToDate, isClosed }) => {
    // A page that crosses a gap may be empty although records follow.
    next = isClosed || (records.length === 0 && isUpToDate) ? null : end;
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
    isAtEnd = isUpToDate;
    showCount();
  };
  const showProblem = (error) => {
    if (isDenied(error)) return container.replaceChildren(deniedNotice(errorMessage(error)));
    const code = error instanceof RequestError ? error.status : 0;
    next = code === 410 ? error.headers.get("pico-position") : null;
    mustRetry = code < 400 || code >= 500 || code === 429;
    showEmpty(next === null ? "Failed to load records" : "These records were trimmed", error.message);
    status.dataset.state = "bad";
    setText(status, errorMessage(error));
  };
  const load = async () => {
    mustRetry = false;
    previous.disabled = true;
    following.disabled = true;
    const read = readPageAt(name, position, signal);
    latestRead = read;
    const [result] = await Promise.allSettled([read]);
    if (signal.aborted || latestRead !== read) return;
    if (result.status === "fulfilled") showPage(result.value);
    else showProblem(result.reason);
    empty.hidden = list.children.length > 0;
    previous.disabled = result.value?.isFirst ?? true;
    following.disabled = next === null;
  };
  topic.listen(() => {
    const trimmedCount = removeTrimmedRows(list, topic);
    trimNotice.add(trimmedCount);
    if (trimmedCount > 0) showCount();
    if ((trimmedCount > 0 && list.children.length === 0) || (mustRetry && topic.problem === null)) void load();
  }, signal);
  await load();
}
