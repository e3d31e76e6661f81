/**
 * Draws docs/images/peers.svg and append-cpu.svg from the results of two benchmarks; docs/reference/benchmarks.md has their commands.
 *
 *   bun scripts/speed-charts.ts HTTP_JSON SUSTAINED_JSON
 */
import { type HttpResults, valuesOf } from "../bench/lib/report.ts";
import { median } from "../bench/lib/statistics.ts";
import type { SubjectId } from "../bench/lib/subjects.ts";
import type { SustainedResult } from "../bench/sustained.ts";
import { BLUE, heading, ORANGE, text, WIDTH, writeChart } from "./chart.ts";

const [MARGIN, ROW_HEIGHT, BAR_HEIGHT, VALUE_WIDTH] = [20, 24, 16, 64];
const COLOURS: Partial<Record<SubjectId, string>> = { pico: BLUE, rust: ORANGE, baseline: "#9ecae1" };
const OTHER_COLOUR = "#aab1b9";
const LABELS: Partial<Record<SubjectId, string>> = {
  pico: "PicoMQ",
  baseline: "PicoMQ 0.1.0",
  rust: "Rust server",
  bare: "Bun reads the body and responds",
  headers: "and handles the URL and headers",
  elysia: "and runs behind Elysia",
  synced: "and syncs a file first",
};
const PEERS: readonly SubjectId[] = ["pico", "rust", "baseline"];

interface Panel {
  readonly title: string;
  readonly subjects: readonly SubjectId[];
  /** Undefined if the server was not measured. */
  readonly measured: (subject: SubjectId) => number | undefined;
}

const [httpFile, sustainedFile] = process.argv.slice(2);
if (httpFile === undefined || sustainedFile === undefined) throw new Error("usage: bun scripts/speed-charts.ts HTTP_JSON SUSTAINED_JSON");
const http = (await Bun.file(httpFile).json()) as HttpResults;
const sustained = (await Bun.file(sustainedFile).json()) as readonly SustainedResult[];

const panels: readonly Panel[] = [
  httpPanel("Appends per second, 64 connections", "append-64", "rate"),
  httpPanel("Single append, p50 in ms (lower is better)", "append-1", "p50"),
  httpPanel("Appends per second, 256 connections", "append-256", "rate"),
  {
    title: "Sustained appends, p99 in ms (lower is better)",
    subjects: PEERS,
    measured: (subject) => sustained.find((result) => result.subject === subject)?.p99Ms,
  },
  httpPanel("Records delivered per second, 500 SSE readers", "sse-500", "deliveries"),
  httpPanel("Tail reads of 1 KiB per second", "tail-64", "rate"),
];
const panelHeight = (PEERS.length + 1.5) * ROW_HEIGHT;
await writeChart(
  "peers",
  "PicoMQ beside the Rust Durable Streams server and its own first release",
  MARGIN + (panels.length / 2) * panelHeight,
  panels.flatMap((panel, at) => drawPanel(panel, ((at % 2) * WIDTH) / 2, MARGIN + Math.floor(at / 2) * panelHeight, WIDTH / 2, 90)),
);

const steps: readonly SubjectId[] = ["bare", "headers", "elysia", "synced", ...PEERS];
const cpu = { ...httpPanel("CPU time per append in µs, 64 connections", "append-64", "cpu"), subjects: steps };
await writeChart("append-cpu", cpu.title, MARGIN + (steps.length + 1.5) * ROW_HEIGHT, drawPanel(cpu, 0, MARGIN, WIDTH, 210));

/** Medians of the rounds over Durable Streams, the protocol that all servers speak. */
function httpPanel(title: string, workload: string, stat: string): Panel {
  const measured = (subject: SubjectId): number | undefined => {
    const target = http[workload]?.find((each) => each.subject === subject && each.protocol === "durableStreams");
    return target === undefined || target.failure !== null ? undefined : median(valuesOf(target, stat));
  };
  return { title, subjects: PEERS, measured };
}

function drawPanel({ title, subjects, measured }: Panel, left: number, top: number, width: number, labelWidth: number): string[] {
  const highest = Math.max(...subjects.map((subject) => measured(subject) ?? 0));
  const barLeft = left + MARGIN + labelWidth;
  const rows = subjects.flatMap((subject, at) => {
    const value = measured(subject);
    const y = top + (at + 1) * ROW_HEIGHT;
    const length = value === undefined ? 0 : Math.round(((width - MARGIN - labelWidth - VALUE_WIDTH) * value) / highest);
    return [
      text(barLeft - 8, y + 12, LABELS[subject] ?? subject, "end"),
      `<rect x="${barLeft}" y="${y}" width="${length}" height="${BAR_HEIGHT}" fill="${COLOURS[subject] ?? OTHER_COLOUR}"/>`,
      text(barLeft + length + 6, y + 12, value?.toLocaleString("en-US", { maximumSignificantDigits: 3 }) ?? "not measured", "start"),
    ];
  });
  return [heading(left + MARGIN, top + 12, title), ...rows];
}
