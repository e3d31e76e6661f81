/** Charts over time, by default of at most the last ten minutes. Colours come from the stylesheet and follow the theme. */
import { element, setText } from "./dom.js";
import { NO_VALUE } from "./format.js";

/** Loaded before the modules are (`index.html`). */
const { uPlot } = globalThis;
const SPAN_SECONDS_MIN = 60;
const SPAN_SECONDS_MAX = 600;
const HEIGHT = 168;
const BINARY_STEPS = Array.from({ length: 44 }, (_, power) => 2 ** power);
const cursors = uPlot.sync("activity");
const shown = new Set();

/** Redraws all charts in the current theme's colours. */
export function repaintCharts() {
  for (const plot of shown) plot.redraw(false, true);
}

/**
 * Creates a chart with a title and current values. Each of `series` is `{ label, color, value(sample) }`: `color` names a CSS
 * variable, and `value` returns null for a gap. `format` formats values. `isBinary` puts the ticks at powers of two, for bytes.
 * Returns `{ node, show(samples, nowMs, startedAtMs) }`.
 */
export function makeChart({ title, series, format, isBinary = false, spanSecondsMax = SPAN_SECONDS_MAX, signal }) {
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
    plot ??= openPlot(container, { series, format, isBinary, showReadouts, last: () => data[0].length - 1, signal });
    plot.nowSeconds = nowMs / 1000;
    plot.spanSeconds = Math.min(spanSecondsMax, Math.max(SPAN_SECONDS_MIN, (nowMs - startedAtMs) / 1000));
    plot.setData(data);
    if (plot.cursor.idx === null || plot.cursor.left < 0) showReadouts(data[0].length - 1);
    container.setAttribute("aria-label", `${title}: ${readouts.map(({ node: key }) => key.textContent).join(", ")}`);
  };
  return { node, show };
}

function openPlot(container, { series, format, isBinary, showReadouts, last, signal }) {
  const plot = new uPlot(
    {
      width: Math.max(container.clientWidth, 200),
      height: HEIGHT,
      legend: { show: false },
      cursor: { sync: { key: cursors.key }, drag: { x: false, y: false }, points: { size: 7 } },
      padding: [8, 26, 0, 0],
      scales: {
        x: { range: (self) => [self.nowSeconds - self.spanSeconds, self.nowSeconds] },
        y: { range: (_self, _min, max) => [0, max === null || max <= 0 ? 1 : max * 1.12] },
      },
      axes: [
        axis({ size: 26, space: 70, values: (_self, ticks, _axis, _space, step) => ticks.map((at) => clockOf(at, step < 60)) }),
        axis({
          size: 62,
          space: 34,
          incrs: isBinary ? BINARY_STEPS : undefined,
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
    font: "11px system-ui, sans-serif",
    gap: 6,
    ...options,
  };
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
