/** The charts of what was appended to a topic in the last hour. */
import { makeChart } from "../charts.js";
import { element } from "../dom.js";
import { formatBytes, formatCompact } from "../format.js";
import { plotHistory } from "../history.js";

/** They are hidden if there were no appends. */
export function makeTrafficCharts(name, context) {
  const chart = (title, field, options) => {
    const series = [{ label: "appended", color: "--series-append", value: (sample) => sample[field] ?? null }];
    return makeChart({ title, series, ...options, spanSecondsMax: Number.POSITIVE_INFINITY, signal: context.signal });
  };
  const charts = [
    chart("Records per second", "records", { format: formatCompact }),
    chart("Bytes per second", "bytes", { format: formatBytes, isBinary: true }),
  ];
  const row = element("div", { class: "panels", hidden: true }, ...charts.map(({ node }) => node));
  const reveal = { show: () => row.removeAttribute("hidden") };
  plotHistory({ kind: "stream", name }, ["records", "bytes"], [reveal, ...charts], context);
  return row;
}
