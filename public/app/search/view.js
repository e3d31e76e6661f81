/** The search of a Records tab. Its progress and matches take the place of the pages of records. */
import { choiceRow, element, ignoringRepeats, renderWhenChanged, setText } from "../dom.js";
import { formatCount } from "../format.js";
import { formatOffsetsAsRecords } from "../pages/record-counts.js";
import { makeTrimNotice, removeTrimmedRows } from "../pages/trimmed-rows.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { recordHeadings, recordRow } from "../record-row.js";
import { errorMessage } from "../requests.js";
import { searchPage } from "./api.js";
import { makeFilterForm } from "./filter.js";
import { makeSaveMatches, omissionItems } from "./save-matches.js";

/** A search pauses after this many more matches. */
const MATCHES_PER_RUN = 200;

/** Returns the view with the search form above it. A search takes the place of a page's position in the address, and calls `onSearch`. */
export function withSearch(showRecords) {
  return (container, context) => {
    const { filter, signal } = context;
    const body = element("div");
    let abort = new AbortController();
    let { from = null, position = null } = context;
    const show = () => {
      if (!filter.isEmpty) {
        from = null;
        position = null;
        context.onSearch();
      }
      abort.abort();
      abort = new AbortController();
      const view = element("div", { class: "view" });
      body.replaceChildren(view);
      const showView = filter.isEmpty ? showRecords : showMatches;
      void showView(view, { ...context, from, position, signal: abort.signal });
    };
    signal.addEventListener("abort", () => abort.abort(), { once: true });
    container.append(element("div", {}, makeFilterForm(filter, { onChange: show }), body));
    show();
  };
}

async function showMatches(container, { name, segment, stream, filter, signal }) {
  const head = await stream.waitForHead();
  if (signal.aborted) return;
  const problem = element("p", { class: "form-problem", role: "alert" });
  let parameters;
  try {
    parameters = { ...filter.terms, ...filter.range, segment };
  } catch (error) {
    setText(problem, error.message);
    return container.append(problem);
  }
  let mode = modeFor(head.contentType, head.hasSchema);
  let page = { searched: 0, total: 0, skipped: 0, omissions: [], next: "" };
  /** Stops the search. Null unless it is running. */
  let running = null;
  const list = element("div", { class: "records" });
  const bar = element("progress", { "aria-label": "Progress" });
  const status = element("p", { class: "list-status search-status", role: "status" });
  const notes = element("ul", { class: "search-omissions", "aria-label": "What was not searched" });
  const trimNotice = makeTrimNotice();
  const save = makeSaveMatches({ name, parameters, lastPage: () => page, signal });
  const toggle = element("button", { type: "button", onclick: ignoringRepeats(() => (running === null ? run() : running.abort())) });
  const modes = choiceRow("Show bodies as", BODY_MODES, mode, (chosen) => {
    mode = chosen;
    for (const row of list.children) row.showAs(chosen);
  });
  const headings = recordHeadings({ elastic: "segment:offset", partitioned: "partition:offset" }[head.topicKind]);
  const panel = element("div", { class: "panel table-panel", "data-topic": head.topicKind !== null }, headings, trimNotice.node, list);
  container.append(element("div", { class: "view-bar" }, bar, toggle, status, save.button, modes), save.status, notes, problem, panel);

  const showProgress = () => {
    const { searched, total, skipped, omissions, next } = page;
    const state = next === null ? "Done" : running === null ? "Paused" : "Searching";
    const scope = `${next === null ? "" : `${formatCount(searched)} of `}${formatOffsetsAsRecords(total, stream)}`;
    const isRangeEmpty = next === null && total === 0 && filter.values.since + filter.values.until !== "";
    const unread = skipped === 0 ? "" : `; ${formatCount(skipped)} could not be read`;
    const note = isRangeEmpty ? `; the ${stream.noun} has no record from that time` : unread;
    renderWhenChanged(notes, omissions, () => omissionItems(omissions));
    notes.hidden = omissions.length === 0;
    setText(status, next === "" ? state : `${state}: ${formatCount(list.children.length)} matching in ${scope}${note}`);
    setText(toggle, running === null ? "Continue" : "Stop");
    bar.value = next === null ? 1 : searched / Math.max(1, total);
    toggle.hidden = next === null;
    save.button.hidden = list.children.length === 0;
    panel.hidden = list.children.length === 0 && trimNotice.node.hidden;
  };
  const run = async () => {
    running = new AbortController();
    const stopped = AbortSignal.any([signal, running.signal]);
    setText(problem, "");
    try {
      for (let count = MATCHES_PER_RUN; count > 0 && page.next !== null; count -= page.records.length) {
        showProgress();
        page = await searchPage(name, { ...parameters, count, cursor: page.next }, stopped);
        const records = segment === null ? page.records : page.records.map(({ segment: _, ...record }) => record);
        list.append(...records.map((record) => recordRow(record, { name, segment, mode, truncate: true })));
      }
    } catch (error) {
      if (!stopped.aborted) setText(problem, errorMessage(error));
    }
    running = null;
    showProgress();
  };
  stream.listen(() => {
    trimNotice.add(removeTrimmedRows(list, stream));
    showProgress();
  }, signal);
  await run();
}
