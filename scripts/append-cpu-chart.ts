/**
 * Draws docs/images/append-cpu.svg from the results of bench/http.ts; docs/reference/benchmarks.md has the command.
 *
 *   bun scripts/append-cpu-chart.ts HTTP_JSON
 */
import { type HttpResults, valuesOf } from "../bench/lib/report.ts";
import { median } from "../bench/lib/statistics.ts";
import type { SubjectId } from "../bench/lib/subjects.ts";
import { BLUE, heading, ORANGE, text, WIDTH, writeChart } from "./chart.ts";

const TITLE = "CPU time per append in µs, 64 connections";
const [MARGIN, ROW_HEIGHT, BAR_HEIGHT, LABEL_WIDTH, VALUE_WIDTH] = [20, 24, 16, 210, 64];
const GREY = "#aab1b9";
const BARS: readonly { readonly subject: SubjectId; readonly label: string; readonly colour: string }[] = [
  { subject: "bare", label: "Bun reads the body and responds", colour: GREY },
  { subject: "headers", label: "and handles the URL and headers", colour: GREY },
  { subject: "elysia", label: "and runs behind Elysia", colour: GREY },
  { subject: "synced", label: "and syncs a file first", colour: GREY },
  { subject: "pico", label: "PicoMQ", colour: BLUE },
  { subject: "rust", label: "Rust server", colour: ORANGE },
];

const [file] = process.argv.slice(2);
if (file === undefined) throw new Error("usage: bun scripts/append-cpu-chart.ts HTTP_JSON");
const results = (await Bun.file(file).json()) as HttpResults;

const highest = Math.max(...BARS.map(({ subject }) => cpuTimeOf(subject) ?? 0));
const left = MARGIN + LABEL_WIDTH;
const rows = BARS.flatMap(({ subject, label, colour }, at) => {
  const value = cpuTimeOf(subject);
  const y = MARGIN + (at + 1) * ROW_HEIGHT;
  const length = value === undefined ? 0 : Math.round(((WIDTH - left - VALUE_WIDTH) * value) / highest);
  return [
    text(left - 8, y + 12, label, "end"),
    `<rect x="${left}" y="${y}" width="${length}" height="${BAR_HEIGHT}" fill="${colour}"/>`,
    text(left + length + 6, y + 12, value?.toLocaleString("en-US", { maximumSignificantDigits: 3 }) ?? "not measured", "start"),
  ];
});
await writeChart("append-cpu", TITLE, MARGIN + (BARS.length + 1.5) * ROW_HEIGHT, [heading(MARGIN, MARGIN + 12, TITLE), ...rows]);

/** The median of the rounds over Durable Streams, the protocol that all servers speak. Undefined if the server was not measured. */
function cpuTimeOf(subject: SubjectId): number | undefined {
  const target = results["append-64"]?.find((each) => each.subject === subject && each.protocol === "durableStreams");
  return target === undefined || target.failure !== null ? undefined : median(valuesOf(target, "cpu"));
}
