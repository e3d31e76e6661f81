/** The Live tail tab. It keeps the last few hundred records on the page; older ones remain in the stream. */
import { choiceRow, element, setState, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { StreamCursor, TopicCursor } from "../live-cursors.js";
import { LiveTail } from "../live-tail.js";
import { BODY_MODES, modeFor } from "../record-body.js";
import { recordRow } from "../record-row.js";
import { streamHref } from "../routes.js";

const ROWS_MAX = 400;
/** How many existing records to show at first, so that the view is not empty. */
const RECORDS_BEFORE = 20;
/** The view auto-scrolls while the user is within this distance of the bottom. */
const NEAR_END_PX = 60;

const STATES = {
  connecting: ["quiet", "Connecting"],
  events: ["good", "Live"],
  polling: ["good", "Live, polling once a second: this browser has no streaming connection available"],
  waiting: ["bad", "Interrupted, retrying"],
  paused: ["quiet", "Paused"],
  hidden: ["quiet", "Paused while hidden"],
  closed: ["quiet", "The {noun} is closed; no more records will arrive"],
  gone: ["bad", "The {noun} no longer exists"],
};

export async function showLiveView(container, { name, segment, stream, signal }) {
  const state = element("span", { class: "live-state", role: "status" });
  const toggle = element("button", { type: "button", disabled: true }, "Pause");
  const clear = element("button", { type: "button", onclick: () => list.replaceChildren() }, "Clear");
  const modes = element("div");
  const list = element("div", { class: "records" });
  const scroller = element(
    "div",
    { class: "live-scroller", tabindex: "0", role: "log", "aria-live": "off", "aria-label": "Live records" },
    list,
  );
  const count = element("p", { class: "list-status" }, "No records yet");
  container.append(
    element(
      "div",
      { class: "view-bar" },
      element("span", { class: "live-head" }, element("span", { class: "dot live-dot" }), state),
      modes,
      toggle,
      clear,
    ),
    element("div", { class: "panel table-panel" }, scroller),
    element("div", { class: "list-foot" }, count),
  );
  const showState = (key, detail) => {
    const [kind, template] = STATES[key];
    const text = template.replace("{noun}", stream.noun);
    setState(container, kind);
    setText(state, detail === "" ? text : `${text}: ${detail}`);
    container.dataset.live = key;
    toggle.textContent = key === "paused" ? "Resume" : "Pause";
    toggle.disabled = key === "closed" || key === "gone";
  };
  showState("connecting", "");

  const head = await stream.waitForHead();
  if (signal.aborted) return;
  let mode = modeFor(head.contentType);
  modes.replaceChildren(
    choiceRow("Show bodies as", BODY_MODES, mode, (chosen) => {
      mode = chosen;
      for (const row of list.querySelectorAll(".record")) row.showAs(chosen);
    }),
  );
  const rows = makeRows({ list, scroller, count, makeRow: (record) => recordRow(record, { name, segment, mode, truncate: true }), signal });
  const from = Math.max(head.startOffset, head.nextOffset - RECORDS_BEFORE);
  const tail = new LiveTail({
    cursor: head.topicKind === null ? new StreamCursor(name, segment, from) : new TopicCursor(name, RECORDS_BEFORE),
    onRecords: (records) => rows.add(records),
    onGap: (gap) => rows.addGap(gapRow(name, segment, gap)),
    onState: showState,
    signal,
  });
  toggle.addEventListener("click", () => (container.dataset.live === "paused" ? tail.start() : tail.stop()));
  tail.start();
}

function gapRow(name, segment, { from, to }) {
  if (to === null) return element("p", { class: "gap-row" }, "Records were trimmed before they could be shown");
  const isNew = to < from;
  return element(
    "p",
    { class: "gap-row" },
    isNew ? "The stream was deleted and recreated; " : `Offsets ${formatCount(from)} to ${formatCount(to - 1)} were trimmed; `,
    element("a", { href: streamHref(name, { segment, from: to }) }, `continuing at ${formatCount(to)}`),
  );
}

/** Adds rows once per animation frame, however fast records arrive, and keeps only the newest. */
function makeRows({ list, scroller, count, makeRow, signal }) {
  let waiting = [];
  let frame = 0;
  let total = 0;
  signal.addEventListener("abort", () => cancelAnimationFrame(frame));
  const flush = () => {
    frame = 0;
    const isFollowing = scroller.scrollHeight - scroller.scrollTop - scroller.clientHeight < NEAR_END_PX;
    list.append(...waiting.map((item) => (item instanceof Node ? item : makeRow(item))));
    waiting = [];
    while (list.children.length > ROWS_MAX) list.firstElementChild.remove();
    if (isFollowing) scroller.scrollTop = scroller.scrollHeight;
    setText(count, `${formatNumberOf(total, "record")} since this view was opened; showing at most the last ${ROWS_MAX}`);
  };
  const push = (items) => {
    waiting = [...waiting, ...items].slice(-ROWS_MAX);
    if (frame === 0) frame = requestAnimationFrame(flush);
  };
  return {
    add(records) {
      total += records.length;
      push(records);
    },
    addGap: (row) => push([row]),
  };
}
