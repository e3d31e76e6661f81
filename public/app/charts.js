/** Charts over time, by default of at most the last ten minutes. Colours come from the stylesheet and follow the theme. */
import { element, setText } from "./dom.js";
import { NO_VALUE } from "./format.js";

/** Loaded before the modules are (`index.html`). */
const { uPlot } = globalThis;
const SPAN_SECONDS_MIN = 60;
const SPAN_SECONDS_MAX = 600;
const HEIGHT = 168;
const BINARY_STEPS = Array.from({ length: 44 }, (_, power) => 2 ** power);
/** From 1 ms to 1,000 days, in the steps of a clock. */
const DURATION_STEPS = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
  ...[1, 2, 5, 10, 15, 30].map((seconds) => seconds * 1000),
  ...[1, 2, 5, 10, 15, 30].map((minutes) => minutes * 60_000),
  ...[1, 2, 3, 6, 12].map((hours) => hours * 3_600_000),
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500, 1000].map((days) => days * 86_400_000),
];
const AXIS_FONT = "11px system-ui, sans-serif";
const AXIS_GAP = 6;
/** Most labels fit in this, so most charts line up and do not shift when their values change. */
const VALUE_AXIS_WIDTH_MIN = 48;
const ruler = document.createElement("canvas").getContext("2d");
const cursors = uPlot.sync("activity");
const shown = new Set();

/** Redraws all charts in the current theme's colours. */
export function repaintCharts() {
  for (const plot of shown) plot.redraw(false, true);
}

/**
 * Creates a chart with a title and current values. Each of `series` is `{ label, color, value(sample) }`: `color` names a CSS
 * variable, and `value` returns null for a gap. `format` formats values. `isBinary` puts the ticks at powers of two, for bytes,
 * and `isDuration` at round times. Returns `{ node, show(samples, nowMs, startedAtMs) }`.
 */
export function makeChart({ title, series, format, isBinary = false, isDuration = false, spanSecondsMax = SPAN_SECONDS_MAX, signal }) {
  const steps = isBinary ? BINARY_STEPS : isDuration ? DURATION_STEPS : undefined;
  const readouts = series.map(({ label, color }) => {
    const readout = element("output", { class: "chart-figure" }, NO_VALUE);
    const swatch = element("span", { class: "swatch", "data-color": color, "aria-hidden": "true" });
    return { readout, node: element("span", { class: "chart-key" }, swatch, label, readout) };
  });
  const container = element("div", { class: "chart-canvas", role: "img", "aria-label": title });
  const node = element(
    "section",
    { class: "panel chart" },
    element(
      "div",
      { class: "chart-head" },
      element("h3", {}, title),
      element(
        "div",
        { class: "chart-keys" },
        readouts.map((each) => each.node),
      ),
    ),
    container,
  );
  let data = null;
  const showReadouts = (at) => {
    for (const [index, { readout }] of readouts.entries()) {
      setText(readout, data === null || at < 0 ? NO_VALUE : format(data[index + 1][at]));
    }
  };
  let plot = null;
  const show = (samples, nowMs, startedAtMs) => {
    data = [samples.map(({ atMs }) => atMs / 1000), ...series.map(({ value }) => samples.map(value))];
    plot ??= openPlot(container, { series, format, steps, showReadouts, last: () => data[0].length - 1, signal });
    plot.nowSeconds = nowMs / 1000;
    plot.spanSeconds = Math.min(spanSecondsMax, Math.max(SPAN_SECONDS_MIN, (nowMs - startedAtMs) / 1000));
    plot.setData(data);
    if (plot.cursor.idx === null || plot.cursor.left < 0) showReadouts(data[0].length - 1);
    container.setAttribute("aria-label", `${title}: ${readouts.map(({ node: key }) => key.textContent).join(", ")}`);
  };
  return { node, show };
}

function openPlot(container, { series, format, steps, showReadouts, last, signal }) {
  // A time is centred on its tick, which may be at either end of the axis.
  const timeOverhang = Math.ceil(widthOf("00:00:00") / 2) + 1;
  const plot = new uPlot(
    {
      width: Math.max(container.clientWidth, 200),
      height: HEIGHT,
      legend: { show: false },
      cursor: { sync: { key: cursors.key }, drag: { x: false, y: false }, points: { size: 7 } },
      padding: [8, timeOverhang, 0, 0],
      scales: {
        x: { range: (self) => [self.nowSeconds - self.spanSeconds, self.nowSeconds] },
        y: { range: (_self, _min, max) => [0, max === null || max <= 0 ? 1 : max * 1.12] },
      },
      axes: [
        axis({ size: 26, space: 70, values: (_self, ticks, _axis, _space, step) => ticks.map((at) => clockOf(at, step < 60)) }),
        axis({
          size: (_self, labels) => Math.max(VALUE_AXIS_WIDTH_MIN, ...(labels ?? []).map((label) => widthOf(label) + AXIS_GAP + 1)),
          space: 34,
          incrs: steps,
          values: (_self, ticks) => ticks.map((value) => (value === 0 ? "0" : format(value))),
        }),
      ],
      series: [{}, ...series.map(({ color }) => line(color))],
      hooks: { setCursor: [(self) => showReadouts(self.cursor.idx ?? last())] },
    },
    [[], ...series.map(() => [])],
    container,
  );
  shown.add(plot);
  const resizing = new ResizeObserver(() => {
    if (container.clientWidth > 0) plot.setSize({ width: container.clientWidth, height: HEIGHT });
  });
  resizing.observe(container);
  signal.addEventListener(
    "abort",
    () => {
      resizing.disconnect();
      shown.delete(plot);
      plot.destroy();
    },
    { once: true },
  );
  return plot;
}

function axis(options) {
  return {
    stroke: () => colorOf("--muted"),
    grid: { stroke: () => colorOf("--line-soft"), width: 1 },
    ticks: { show: false },
    font: AXIS_FONT,
    gap: AXIS_GAP,
    ...options,
  };
}

function widthOf(label) {
  ruler.font = AXIS_FONT;
  return Math.ceil(ruler.measureText(label).width);
}

function line(color) {
  return { stroke: () => colorOf(color), fill: () => `${colorOf(color)}1f`, width: 1.5, points: { show: false } };
}

/** Resolves a CSS variable to `#rrggbb`, because the canvas does not support `light-dark()`. */
function colorOf(variable) {
  const probe = element("span", { class: "color-probe", "data-color": variable });
  document.body.append(probe);
  const [red = 0, green = 0, blue = 0] = getComputedStyle(probe).color.match(/\d+/g)?.map(Number) ?? [];
  probe.remove();
  return `#${[red, green, blue].map((part) => part.toString(16).padStart(2, "0")).join("")}`;
}

function clockOf(seconds, withSeconds) {
  const time = new Date(seconds * 1000);
  const parts = [time.getHours(), time.getMinutes(), ...(withSeconds ? [time.getSeconds()] : [])];
  return parts.map((part) => String(part).padStart(2, "0")).join(":");
}
