/** An elastic topic's segments as key ranges (down) over time (across), coloured by node, with the load of the active ones. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatClock, formatCount, formatInstant, formatNumberOf } from "../format.js";
import { streamHref } from "../routes.js";
import { activeOf, colorsOf, formatLoad, formatOwner, formatShare, keyScaleOf, timelineOf } from "./layout.js";
import { loadBar, showLoads } from "./load-bars.js";

const STEP_PX_MIN = 36;
const TIME_LABEL_PX = 64;
const ROW_PX = 34;
/** Enough for a label. */
const ROW_PX_MIN = 16;
const HEIGHT_PX_MIN = 300;
const HEIGHT_PX_MAX = 880;
/** The current layout is drawn this many steps wide. */
const LAST_STEP_WIDTH = 1.8;
const HINT =
  "Each column begins with a change. Faded segments are sealed, and ! marks a skipped split or merge. Point at a segment for its history.";

export function makeRangeChart(name, signal) {
  const plot = element("div", { class: "range-plot", role: "group", "aria-label": "Segments by key range and time" });
  const loads = element("div", { class: "range-loads", "aria-hidden": "true" });
  const times = element("div", { class: "range-times" });
  const readout = element("p", { class: "range-readout" }, HINT);
  const chart = element(
    "div",
    { class: "range-chart" },
    element("div", { class: "range-keys" }, element("span", {}, "0"), element("span", {}, "key hash"), element("span", {}, "2³²")),
    plot,
    loads,
    times,
    element("div", { class: "range-load-title" }, "records"),
  );
  let layout = null;
  let pointedId = null;
  let omittedCount = 0;

  const showReadout = () => {
    const segment = layout?.segments.find(({ id }) => String(id) === pointedId);
    const omitted = omittedCount === 0 ? "" : ` ${formatNumberOf(omittedCount, "earlier step")} left out.`;
    setText(readout, segment === undefined ? HINT + omitted : describeSegment(segment, layout));
  };
  const draw = () => {
    if (layout === null || plot.clientWidth === 0) return;
    const active = activeOf(layout);
    const colors = colorsOf(layout);
    const timeline = timelineOf(layout, Math.max(2, Math.floor(plot.clientWidth / STEP_PX_MIN) - 1));
    const width = timeline.times.length - 1 + LAST_STEP_WIDTH;
    const xOf = (step) => (step === timeline.times.length ? 1 : step / width);
    const structure = [timeline.times, layout.segments.map(({ id, state, owner }) => [id, state, owner]), layout.decisions];
    omittedCount = timeline.omittedCount;
    const heightPx = Math.min(HEIGHT_PX_MAX, Math.max(HEIGHT_PX_MIN, active.length * ROW_PX));
    const yOf = keyScaleOf(active, Math.min(ROW_PX_MIN / heightPx, 1 / active.length));
    const rowOf = ({ lo, hi }) => ({ top: yOf(lo), height: yOf(hi) - yOf(lo) });
    const areaOf = ({ segment, from, to }) => ({ left: xOf(from), width: xOf(to) - xOf(from), ...rowOf(segment) });
    chart.style.setProperty("--height", `${heightPx}px`);
    renderWhenChanged(plot, structure, () =>
      timeline.boxes.map((box) => place(segmentBox(name, box.segment, layout, colors), areaOf(box))),
    );
    renderWhenChanged(loads, structure, () => active.map((segment) => place(loadRow(segment, colors), rowOf(segment))));
    const labelEvery = Math.ceil((TIME_LABEL_PX * width) / plot.clientWidth);
    renderWhenChanged(times, [timeline.times, labelEvery], () => timeLabels(timeline.times, labelEvery, xOf));
    showLoads(loads, active);
    showReadout();
  };
  const point = (target) => {
    pointedId = target?.closest("[data-segment]")?.dataset.segment ?? null;
    showReadout();
  };
  for (const type of ["pointerover", "focusin"]) plot.addEventListener(type, ({ target }) => point(target));
  for (const type of ["pointerleave", "focusout"]) plot.addEventListener(type, () => point(null));
  const resizing = new ResizeObserver(() => requestAnimationFrame(draw));
  resizing.observe(plot);
  signal.addEventListener("abort", () => resizing.disconnect(), { once: true });

  const show = (latest) => {
    layout = latest;
    draw();
  };
  return { node: element("div", {}, chart, readout), show };
}

function segmentBox(name, { id, state, owner }, layout, colors) {
  const label = `Segment ${id}, ${state}, ${formatOwner(owner)}`;
  return element(
    "a",
    {
      class: "range-box",
      href: streamHref(name, { segment: id }),
      "aria-label": label,
      "data-segment": id,
      "data-state": state,
      "data-node-color": colors.get(owner),
    },
    element(
      "span",
      { class: "range-label" },
      element("strong", {}, String(id)),
      state === "active" && element("span", { class: "range-owner" }, formatOwner(owner)),
      lastSkipOf(layout, id) !== undefined && element("span", { class: "skip-mark" }, "!"),
    ),
  );
}

function loadRow({ id, owner }, colors) {
  return element("div", { class: "range-load", "data-node-color": colors.get(owner) }, loadBar(id));
}

/** Labels every `labelEvery`th step, counted back from the latest. */
function timeLabels(times, labelEvery, xOf) {
  return times.flatMap((atMs, step) =>
    (times.length - 1 - step) % labelEvery === 0
      ? [place(element("time", { title: formatInstant(atMs) }, formatClock(atMs)), { left: xOf(step) })]
      : [],
  );
}

/** Positions the node by fractions of its parent's size. */
function place(node, fractions) {
  for (const [property, fraction] of Object.entries(fractions)) node.style.setProperty(property, `${fraction * 100}%`);
  return node;
}

function lastSkipOf({ decisions }, id) {
  return decisions.find(({ outcome, segments }) => outcome === "skipped" && segments.includes(id));
}

function describeSegment(segment, layout) {
  const { id, owner, parents, children, reason, load, finalSeq, createdAtMs, sealedAtMs } = segment;
  const origin = parents.length === 1 ? `Split from ${parents[0]}` : `Merged from ${parents.join(" and ")}`;
  const skip = lastSkipOf(layout, id);
  const sentences = [
    `Segment ${id}: ${formatShare(segment)} of the keys, ${formatOwner(owner)}${load === null ? "" : `, ${formatLoad(load)}`}`,
    parents.length === 0 ? `Created with the topic, ${formatInstant(createdAtMs)}` : `${origin}, ${formatInstant(createdAtMs)}: ${reason}`,
    sealedAtMs !== null && `Sealed at offset ${formatCount(finalSeq)}, and continued by ${children.join(" and ")}`,
    skip !== undefined && `A ${skip.action} was skipped: ${skip.reason}`,
  ];
  return `${sentences.filter((sentence) => sentence !== false).join(". ")}.`;
}
