/** The Live tail tab. The newest record is at the top, where it is visible in a window of any height. Only the last few hundred stay. */
import { choiceRow, element, ignoringRepeats, setState, setText } from "../dom.js";
import { formatCount } from "../format.js";
import { makeLiveRows, NEAR_TOP_PX } from "../live-rows.js";
import { LiveTail } from "../live-tail.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { recordHeadings, recordRow } from "../record-row.js";
import { streamHref } from "../routes.js";
import { makeLiveFilter } from "../search/live-filter.js";
import { firstCursor } from "./live-start.js";
import { markTrimmedRows } from "./trimmed-rows.js";

const STATES = {
  connecting: ["quiet", "Connecting"],
  events: ["good", "Live"],
  polling: ["good", "Live, polling once a second: this browser has no streaming connection available"],
  waiting: ["bad", "Interrupted, retrying"],
  paused: ["quiet", "Paused"],
  hidden: ["quiet", "Paused while hidden"],
  closed: ["quiet", "The {noun} is closed; no more records will arrive"],
  denied: ["quiet", "Not permitted"],
  gone: ["bad", "The {noun} no longer exists"],
};

export async function showLiveView(container, { name, segment, stream, filter, signal }) {
  const state = element("span", { class: "live-state", role: "status" });
  const toggle = element("button", { type: "button", disabled: true }, "Pause");
  const clear = element("button", { type: "button" }, "Clear");
  const newest = element("button", { type: "button", class: "primary show-newest", hidden: true }, "Show the newest");
  const bar = element(
    "div",
    { class: "view-bar" },
    element("span", { class: "live-head" }, element("span", { class: "dot live-dot" }), state),
    toggle,
    clear,
  );
  const list = element("div", { class: "records" });
  const scroller = element(
    "div",
    { class: "live-scroller", tabindex: "0", role: "log", "aria-live": "off", "aria-label": "Live records" },
    list,
  );
  const panel = element("div", { class: "panel table-panel live-panel" }, scroller, newest);
  const count = element("p", { class: "list-status" }, "No records yet");
  container.append(bar, panel, element("div", { class: "list-foot" }, count));
  scroller.addEventListener("scroll", () => (newest.hidden = scroller.scrollTop <= NEAR_TOP_PX));
  newest.addEventListener("click", () => {
    for (const row of list.querySelectorAll(".record[open]")) row.open = false;
    scroller.scrollTop = 0;
    scroller.focus({ preventScroll: true });
  });
  const showState = (key, detail) => {
    const [kind, template] = STATES[key];
    const text = template.replace("{noun}", stream.noun);
    setState(container, kind);
    setText(state, detail === "" ? text : `${text}: ${detail}`);
    container.dataset.live = key;
    toggle.textContent = key === "paused" ? "Resume" : "Pause";
    toggle.disabled = key === "closed" || key === "gone" || key === "denied";
  };
  showState("connecting", "");

  const head = await stream.waitForHead();
  if (signal.aborted) return;
  let mode = modeFor(head.contentType, head.hasSchema);
  const isTopic = head.topicKind !== null;
  panel.toggleAttribute("data-topic", isTopic);
  panel.prepend(recordHeadings(isTopic ? `${head.topicKind === "elastic" ? "segment" : "partition"}:offset` : "Offset"));
  bar.append(
    choiceRow("Show bodies as", BODY_MODES, mode, (chosen) => {
      mode = chosen;
      rows.showAs(chosen);
    }),
  );
  const makeRow = (record) => recordRow(record, { name, segment, mode, truncate: true });
  const rows = makeLiveRows({ list, scroller, count, makeRow, signal });
  const liveFilter = makeLiveFilter({ name, segment, filter, signal }, rows);
  clear.addEventListener("click", rows.clear);
  stream.listen(() => markTrimmedRows(list, stream), signal);
  bar.after(...liveFilter.nodes);
  if (head.nextOffset > 0 || stream.count?.mayHaveGaps) setText(count, "Waiting for records");
  const cursor = await firstCursor({ name, segment, head }, signal);
  if (signal.aborted) return;
  const tail = new LiveTail({
    cursor,
    onRecords: liveFilter.add,
    onGap: (gap) => rows.addGap(gapRow(name, segment, gap)),
    onState: showState,
    signal,
  });
  const pauseOrResume = () => (container.dataset.live === "paused" ? tail.start() : tail.stop());
  toggle.addEventListener("click", ignoringRepeats(pauseOrResume));
  tail.start();
}

function gapRow(name, segment, { from, to, isRecreated }) {
  if (to === null) return element("p", { class: "gap-row" }, "Records were trimmed before they could be shown");
  return element(
    "p",
    { class: "gap-row" },
    isRecreated ? "The stream was deleted and recreated; " : `Offsets ${formatCount(from)} to ${formatCount(to - 1)} were trimmed; `,
    element("a", { href: streamHref(name, { segment, from: to }) }, `continuing at ${formatCount(to)}`),
  );
}
