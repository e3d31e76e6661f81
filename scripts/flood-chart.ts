/**
 * Draws the last run of the flood benchmark into docs/images/flood.svg: each node's traffic, the segment count and the group's lag.
 *
 *   bun bench/topics/flood.ts && bun scripts/flood-chart.ts
 */
import { FLOOD_RUN_FILE, type FloodPhase, type FloodRun, type FloodSample } from "../bench/topics/flood-run.ts";
import { BLUE, GREEN, GRID, heading, INK, MUTED, ORANGE, text, tickStep, ticks, writeChart } from "./chart.ts";

const [HEIGHT, LEFT, RIGHT] = [590, 56, 780];
const NODE_COLOURS = [BLUE, ORANGE, GREEN];
const TIME_STEP_SECONDS = 30;
const LEGEND_ENTRY_WIDTH = 108;

interface Series {
  readonly label: string;
  readonly colour: string;
  readonly isDashed?: boolean;
  readonly valueOf: (sample: FloodSample) => number;
}

interface Panel {
  readonly title: string;
  readonly top: number;
  readonly bottom: number;
  readonly series: readonly Series[];
  /** Holds each value until the next sample, instead of joining the two. */
  readonly isStepped: boolean;
}

const { samples, phases, splitRecordsPerSec } = (await Bun.file(FLOOD_RUN_FILE).json()) as FloodRun;
const endSeconds = samples.at(-1)?.atSeconds ?? 0;
const traffic: readonly Series[] = [
  { label: "load", colour: INK, valueOf: ({ offeredPerSec }) => offeredPerSec },
  ...NODE_COLOURS.map((colour, at): Series => ({ label: `node ${at + 1}`, colour, valueOf: ({ nodeRates }) => nodeRates[at] ?? 0 })),
  { label: "split threshold", colour: MUTED, isDashed: true, valueOf: () => splitRecordsPerSec },
];
const segments: Series = { label: "segments", colour: INK, valueOf: ({ segmentCount }) => segmentCount };
const lag: Series = { label: "lag", colour: INK, valueOf: ({ lagMs }) => lagMs };
const elements = [
  ...drawPanel({ title: "Records per second", top: 40, bottom: 250, series: traffic, isStepped: false }),
  ...drawLegend(traffic, 24),
  ...drawPanel({ title: "Active segments", top: 296, bottom: 376, series: [segments], isStepped: true }),
  ...drawPanel({ title: "The group's worst lag in each second, ms", top: 422, bottom: 512, series: [lag], isStepped: false }),
  ...phases.flatMap(drawPhase),
  ...ticks(TIME_STEP_SECONDS, endSeconds).map((seconds) => text(xOf(seconds), 564, String(seconds), "middle")),
  text((LEFT + RIGHT) / 2, 582, "Seconds since the first append", "middle"),
];
await writeChart("flood", "A tenfold load: the topic splits, spreads over two more nodes, and shrinks again", HEIGHT, elements);

function drawPanel({ title, top, bottom, series, isStepped }: Panel): string[] {
  const highest = Math.max(...series.flatMap((each) => samples.map(each.valueOf)));
  const step = tickStep(highest);
  const ceiling = Math.ceil(highest / step) * step;
  const yOf = (value: number) => Math.round(10 * (bottom - ((bottom - top) * value) / ceiling)) / 10;
  const grid = ticks(step, ceiling).flatMap((value) => [
    `<path d="M${LEFT} ${yOf(value)}H${RIGHT}" stroke="${GRID}"/>`,
    text(LEFT - 8, yOf(value) + 4, value.toLocaleString("en-US"), "end"),
  ]);
  const lines = series.map((each) => {
    const moves = samples.map((sample, at) => {
      const [x, y] = [xOf(sample.atSeconds), yOf(each.valueOf(sample))];
      return at > 0 && isStepped ? `H${x}V${y}` : `${at === 0 ? "M" : "L"}${x} ${y}`;
    });
    return line(moves.join(""), each);
  });
  return [heading(LEFT, top - 16, title), ...grid, ...lines];
}

/** The names alternate between two rows, because a phase may be shorter than its name. */
function drawPhase({ name, fromSeconds }: FloodPhase, index: number): string[] {
  const x = xOf(fromSeconds);
  const y = index % 2 === 0 ? 528 : 544;
  return [`<path d="M${x} 512V${y}" stroke="${MUTED}"/>`, text(x + 4, y, name, "start")];
}

function drawLegend(series: readonly Series[], y: number): string[] {
  return series.flatMap((each, at) => {
    const x = RIGHT - (series.length - at) * LEGEND_ENTRY_WIDTH;
    return [line(`M${x} ${y - 4}h18`, each), text(x + 24, y, each.label, "start")];
  });
}

function xOf(seconds: number): number {
  return Math.round(10 * (LEFT + ((RIGHT - LEFT) * seconds) / endSeconds)) / 10;
}

function line(path: string, { colour, isDashed }: Series): string {
  return `<path d="${path}" fill="none" stroke="${colour}" stroke-width="2"${isDashed ? ' stroke-dasharray="4 4"' : ""}/>`;
}
