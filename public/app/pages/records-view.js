/** The Records tab: one page at a time from any offset or time, by default the last page. */
import { choiceRow, element, field, ignoringRepeats, setText } from "../dom.js";
import { formatCount, formatInstant, formatNumberOf } from "../format.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { readBackward, readForward } from "../record-paging.js";
import { recordHeadings, recordRow } from "../record-row.js";
import { errorMessage, isDenied, RequestError } from "../requests.js";
import { streamHref } from "../routes.js";
import { findOffsetAt, readRecords } from "../streams-api.js";
import { typedCount } from "../typed-values.js";
import { deniedNotice } from "./page-parts.js";
import { makeTimeForm, PAGE_LIMITS } from "./record-controls.js";
import { formatOffsetsAsRecords } from "./record-counts.js";
import { makeTrimNotice, removeTrimmedRows } from "./trimmed-rows.js";

export async function showRecordsView(container, { name, segment, from, stream, signal, navigate }) {
  const offset = element("input", { type: "text", inputmode: "numeric", class: "offset-input", autocomplete: "off" });
  const status = element("p", { class: "list-status", role: "status" }, "Reading…");
  const list = element("div", { class: "records" });
  const empty = element("div", { class: "empty", hidden: true });
  const expand = element("button", { type: "button", disabled: true }, "Expand all");
  const goTo = (to) => navigate(streamHref(name, { segment, from: to }));
  const read = (at) => readRecords({ name, segment, from: at, ...PAGE_LIMITS, signal });
  const readBefore = (end) => {
    const { startOffset, nextOffset } = stream.head;
    return readBackward(read, { startOffset, end: Math.min(end, nextOffset), count: PAGE_LIMITS.count });
  };
  const goBefore = (end) =>
    readBefore(end).then(
      (found) => signal.aborted || goTo(found.from),
      (error) => setText(problem, errorMessage(error)),
    );
  const pager = makePager(goTo, goBefore);
  const headings = recordHeadings();
  const trimNotice = makeTrimNotice();
  const problem = element("p", { class: "form-problem", role: "alert" });
  const timeForm = makeTimeForm(async (sinceMs) => {
    setText(problem, "");
    try {
      const found = await findOffsetAt(name, segment, sinceMs, signal);
      if (found === null) setText(problem, `No record was written at or after ${formatInstant(sinceMs)}.`);
      else goTo(found);
    } catch (error) {
      setText(problem, errorMessage(error));
    }
  });
  const goForm = element("form", { class: "go-form" }, field("From offset", offset), element("button", { type: "submit" }, "Go"));
  let mode = "text";
  let page = null;
  let start = from;
  /** The read in flight, or null. */
  let loading = null;
  let isRejected = false;

  const bar = element("div", { class: "view-bar" }, goForm, timeForm);
  container.append(
    bar,
    problem,
    element("div", { class: "panel table-panel" }, headings, trimNotice.node, list, empty),
    element("div", { class: "list-foot" }, status, pager.node),
  );
  goForm.addEventListener("submit", (event) => {
    event.preventDefault();
    try {
      goTo(typedCount(offset));
    } catch (error) {
      setText(problem, error.message);
    }
  });
  expand.onclick = ignoringRepeats(() => {
    const isOpening = [...list.children].some((row) => !row.open);
    for (const row of list.children) row.open = isOpening;
    expand.textContent = isOpening ? "Collapse all" : "Expand all";
  });

  const head = await stream.waitForHead();
  if (signal.aborted) return;
  mode = modeFor(head.contentType, head.hasSchema);
  bar.append(
    choiceRow("Show bodies as", BODY_MODES, mode, (chosen) => {
      mode = chosen;
      for (const row of list.children) row.showAs(chosen);
    }),
    expand,
  );

  const showPage = () => {
    list.replaceChildren(...page.records.map((record) => recordRow(record, { name, segment, mode })));
    const isEmpty = page.records.length === 0;
    empty.hidden = !isEmpty;
    expand.disabled = isEmpty;
    expand.textContent = "Expand all";
    if (isEmpty) empty.replaceChildren(...emptyState(name, segment, stream.head));
    showFooter();
  };
  const showFooter = () => {
    const { startOffset, nextOffset } = stream.head;
    const newer = nextOffset - page.next;
    const [first] = page.records;
    const last = page.records.at(-1);
    const hasGaps = page.records.length < page.next - start;
    const found = hasGaps ? `${formatNumberOf(page.records.length, "record")} at ` : "";
    const range = first === undefined ? "No records here" : `${found}${formatCount(first.seq)} to ${formatCount(last.seq)}`;
    setText(status, newer > 0 ? `${range}; ${formatOffsetsAsRecords(newer, stream, "newer record")}` : `${range}, the end`);
    pager.show({ start, next: page.next, startOffset, nextOffset });
  };
  const load = async (at) => {
    start = at ?? Math.max(stream.head.startOffset, stream.head.nextOffset - PAGE_LIMITS.count);
    if (document.activeElement !== offset) offset.value = String(start);
    const reading = at === null ? readBefore(Number.POSITIVE_INFINITY) : readForward(read, at);
    loading = reading;
    const [result] = await Promise.allSettled([reading]);
    if (signal.aborted || loading !== reading) return;
    loading = null;
    page = result.value ?? null;
    isRejected = isDenied(result.reason);
    if (page === null) return showProblem(result.reason);
    if (page.from !== start && document.activeElement !== offset) offset.value = String(page.from);
    start = page.from;
    delete status.dataset.state;
    showPage();
  };
  const showProblem = (error) => {
    if (isDenied(error)) return container.replaceChildren(deniedNotice(errorMessage(error)));
    status.dataset.state = "bad";
    setText(status, errorMessage(error));
    pager.show({ start, next: start, startOffset: stream.head.startOffset, nextOffset: stream.head.nextOffset });
    list.replaceChildren();
    const code = error instanceof RequestError ? error.status : 0;
    isRejected = code >= 400 && code < 500 && code !== 429;
    empty.hidden = false;
    empty.replaceChildren(
      element("h2", {}, code === 400 || code === 410 ? "No records at this offset" : "Failed to load records"),
      element("p", {}, error.message),
    );
  };
  const followTrim = () => {
    const trimmedCount = removeTrimmedRows(list, stream);
    if (trimmedCount === 0) return;
    trimNotice.add(trimmedCount);
    page.records = page.records.filter((record) => !stream.isTrimmed(record));
    start = stream.head.startOffset;
    if (document.activeElement !== offset) offset.value = String(start);
    if (page.records.length === 0) void load(from === null ? null : start);
  };
  // Retry a transient failure once the stream responds again. Do not retry a request that was rejected as invalid.
  stream.listen(() => {
    if (page !== null) {
      followTrim();
      showFooter();
    } else if (loading === null && !isRejected && stream.problem === null) void load(from);
  }, signal);
  await load(from);
}

function emptyState(name, segment, { nextOffset, isClosed }) {
  if (nextOffset > 0)
    return [
      element("h2", {}, "No records here"),
      element("p", {}, "The stream ends at this offset, or the records from here on were removed."),
    ];
  if (isClosed) return [element("h2", {}, "Empty and closed"), element("p", {}, "This stream was closed before anything was appended.")];
  return [
    element("h2", {}, "No records yet"),
    element("p", {}, "Append the first one, or watch for new records."),
    element(
      "p",
      {},
      element("a", { href: streamHref(name, { view: "append" }) }, "Append a record"),
      " · ",
      element("a", { href: streamHref(name, { segment, view: "live" }) }, "Live tail"),
    ),
  ];
}

function makePager(go, goBefore) {
  const first = element("button", { type: "button" }, "First");
  const previous = element("button", { type: "button" }, "Previous");
  const following = element("button", { type: "button" }, "Next");
  const latest = element("button", { type: "button" }, "Latest");
  const node = element("div", { class: "pager" }, first, previous, following, latest);
  const show = ({ start, next, startOffset, nextOffset }) => {
    first.disabled = start <= startOffset;
    previous.disabled = start <= startOffset;
    following.disabled = next >= nextOffset;
    first.onclick = () => go(startOffset);
    previous.onclick = () => goBefore(start);
    following.onclick = () => go(next);
    latest.onclick = () => goBefore(nextOffset);
  };
  return { node, show };
}
