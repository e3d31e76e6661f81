/** The overview's charts of throughput and latency. */
import { makeChart } from "../charts.js";
import { formatBytes, formatCompact, formatDuration, NO_VALUE } from "../format.js";

export function makeCharts(signal) {
  const rate = (member) => (sample) => (sample.spanMs > 0 ? (sample[member] * 1000) / sample.spanMs : null);
  const appendColor = "--series-append";
  const readColor = "--series-read";
  const pair = (title, members, format, isBinary = false) =>
    makeChart({
      title,
      format: (value) => (value === null || value === undefined ? NO_VALUE : format(value)),
      series: members.map(([label, color, value]) => ({ label, color, value })),
      isBinary,
      signal,
    });
  const latency = (title, kind) =>
    pair(
      title,
      [
        ["p50", "--series-p50", (sample) => sample[`${kind}P50Ms`]],
        ["p99", "--series-p99", (sample) => sample[`${kind}P99Ms`]],
      ],
      formatDuration,
    );
  return [
    pair(
      "Records per second",
      [
        ["appended", appendColor, rate("appendRecords")],
        ["read", readColor, rate("readRecords")],
      ],
      formatCompact,
    ),
    pair(
      "Bytes per second",
      [
        ["appended", appendColor, rate("appendBytes")],
        ["read", readColor, rate("readBytes")],
      ],
      formatBytes,
      true,
    ),
    latency("Append latency", "append"),
    latency("Read latency", "read"),
  ];
}
