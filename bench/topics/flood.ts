/**
 * Floods an elastic topic on three real nodes, and measures how it splits, spreads and merges back.
 *
 *   bun bench/topics/flood.ts [--threshold 500] [--seconds 120] [--merge-after 15] [--source]
 *
 * The load rises over 10 s to eight times `--threshold` records per second, and ends after `--seconds`. The topic keeps its default
 * split window; `--merge-after` shortens the merge window, in seconds. No request is retried. Afterwards the whole topic is read and
 * checked. Exits with 1 if a goal is missed. `scripts/flood-chart.ts` draws the run.
 */
import { parseArgs } from "node:util";
import { messageOf } from "../../src/lib/errors.ts";
import type { NodesResponse } from "../../src/node/admin/schemas/cluster.ts";
import { fetchJson, LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { sum } from "../lib/statistics.ts";
import { FLOOD_RUN_FILE, type FloodRun, type FloodSample } from "./flood-run.ts";
import { appendBatch, configure, create, describe, encodeBatch, keyedRecord } from "./requests.ts";

const NAME = "/orders";
const PEAK_THRESHOLDS = 8;
const RISE_SECONDS = 10;
const SEGMENTS_GOAL = 8;
/** By this time the topic must be split, and from then on its load must be even. */
const GOAL_SECONDS = 60;
const SHARE_GOAL = 1.3;
const WRITER_COUNT = 6;
const KEYS_PER_WRITER = 2000;
const BATCH_INTERVAL_MS = 100;
const BATCH_RECORDS_MAX = 5000;
/** The run ends this many merge windows after the load, whether or not the topic is back at its minimum. */
const MERGE_WINDOWS_MAX = 12;

/** Has its own keys, and one request in flight. A record's body is its number within the writer's records. */
interface Writer {
  readonly id: number;
  readonly url: string;
  sent: number;
  requests: number;
  slowestMs: number;
  readonly failures: string[];
}

const { values } = parseArgs({
  options: {
    threshold: { type: "string", default: "500" },
    seconds: { type: "string", default: "120" },
    "merge-after": { type: "string", default: "15" },
    source: { type: "boolean", default: false },
  },
});
const splitRecordsPerSec = Number(values.threshold);
const peakPerSec = PEAK_THRESHOLDS * splitRecordsPerSec;
const loadSeconds = Number(values.seconds);
const mergeAfterSeconds = Number(values["merge-after"]);

await using cluster = await LocalCluster.start({ nodeCount: 3, fromSource: values.source });
await create(cluster.first.pico, NAME, "1..64");
await configure(cluster.first.pico, NAME, { splitRecordsPerSec, mergeAfterMs: mergeAfterSeconds * 1000 });
const startedMs = performance.now();
const writers = Array.from({ length: WRITER_COUNT }, (_, id): Writer => {
  const { pico } = cluster.nodes[id % cluster.nodes.length] ?? cluster.first;
  return { id, url: pico + NAME, sent: 0, requests: 0, slowestMs: 0, failures: [] };
});
const [samples] = await Promise.all([watch(), ...writers.map(write)]);
await Bun.write(FLOOD_RUN_FILE, JSON.stringify({ splitRecordsPerSec, samples } satisfies FloodRun));
process.exitCode = report(await readBack()) ? 0 : 1;

function elapsedSeconds(): number {
  return (performance.now() - startedMs) / 1000;
}

/** The number of records that all writers together have produced by then. */
function producedBy(seconds: number): number {
  const until = Math.min(seconds, loadSeconds);
  return peakPerSec * (until < RISE_SECONDS ? until ** 2 / (2 * RISE_SECONDS) : until - RISE_SECONDS / 2);
}

/** Sends all records that are due, so a pause makes the next batch larger instead of lowering the load. */
async function write(writer: Writer): Promise<void> {
  await Bun.sleep((writer.id * BATCH_INTERVAL_MS) / WRITER_COUNT);
  while (elapsedSeconds() < loadSeconds) {
    const sentMs = performance.now();
    const length = Math.min(BATCH_RECORDS_MAX, Math.floor(producedBy(elapsedSeconds()) / WRITER_COUNT) - writer.sent);
    const numbers = Array.from({ length }, () => writer.sent++);
    if (numbers.length > 0) {
      const batch = encodeBatch(numbers.map((number) => keyedRecord(`${writer.id}-${number % KEYS_PER_WRITER}`, String(number))));
      await appendBatch(writer.url, batch).catch((error: unknown) => writer.failures.push(messageOf(error)));
      writer.requests += 1;
      writer.slowestMs = Math.max(writer.slowestMs, performance.now() - sentMs);
    }
    await Bun.sleep(Math.max(0, sentMs + BATCH_INTERVAL_MS - performance.now()));
  }
}

/** Takes a sample every second, until the topic has been back at its minimum for ten of them. */
async function watch(): Promise<FloodSample[]> {
  const { pico, admin } = cluster.first;
  const taken: FloodSample[] = [];
  const isOver = () => taken.slice(-10).every(({ atSeconds, segmentCount }) => atSeconds > loadSeconds && segmentCount === 1);
  do {
    const [layout, { nodes }] = await Promise.all([describe(pico, NAME), fetchJson<typeof NodesResponse.static>(`${admin}/admin/nodes`)]);
    const atSeconds = elapsedSeconds();
    const offeredPerSec = atSeconds < loadSeconds ? peakPerSec * Math.min(1, atSeconds / RISE_SECONDS) : 0;
    const nodeRates = nodes.map(({ appendRecordsPerSec }) => appendRecordsPerSec ?? 0);
    taken.push({ atSeconds, offeredPerSec, nodeRates, segmentCount: layout.segments.length });
    await Bun.sleep(1000 - ((performance.now() - startedMs) % 1000));
  } while (!isOver() && elapsedSeconds() < loadSeconds + 20 + MERGE_WINDOWS_MAX * mergeAfterSeconds);
  return taken;
}

/** Reads the whole topic. A record is misplaced unless it is the next one of its key. */
async function readBack(): Promise<{ readonly count: number; readonly misplaced: number }> {
  const lastByKey = new Map<string, number>();
  const result = { count: 0, misplaced: 0 };
  for (let start = "seq=0"; ; ) {
    const response = await fetch(`${cluster.first.pico}${NAME}?${start}&format=json&bytes=0`);
    if (!response.ok) throw new Error(`reading ${NAME} returned ${response.status}: ${await response.text()}`);
    for (const { key, body } of (await response.json()) as { key: string; body: string }[]) {
      const last = lastByKey.get(key);
      const isNext = last === undefined ? Number(body) < KEYS_PER_WRITER : Number(body) === last + KEYS_PER_WRITER;
      lastByKey.set(key, Number(body));
      result.count += 1;
      if (!isNext) result.misplaced += 1;
    }
    if (response.headers.has("pico-up-to-date")) return result;
    start = `position=${encodeURIComponent(response.headers.get("pico-position") ?? "")}`;
  }
}

/** The busiest node's traffic as a multiple of an even share. */
function topShareOf({ nodeRates }: FloodSample): number {
  return (Math.max(...nodeRates) * nodeRates.length) / sum(nodeRates);
}

/** Prints the results, and returns whether the goals were met. */
function report(read: { readonly count: number; readonly misplaced: number }): boolean {
  const loaded = samples.filter(({ atSeconds }) => atSeconds < loadSeconds);
  const splitAt = loaded.find(({ segmentCount }) => segmentCount >= SEGMENTS_GOAL)?.atSeconds;
  const evenAt = loaded[loaded.findLastIndex((sample) => !(topShareOf(sample) <= SHARE_GOAL)) + 1]?.atSeconds;
  const topShare = Math.max(...loaded.filter(({ atSeconds }) => atSeconds >= GOAL_SECONDS).map(topShareOf));
  const mergedAt = samples.find(({ atSeconds, segmentCount }) => atSeconds > loadSeconds && segmentCount === 1)?.atSeconds;
  const failures = writers.flatMap((writer) => writer.failures);
  const sent = sum(writers.map((writer) => writer.sent));
  const seconds = (value: number | undefined, since = 0) => (value === undefined ? "never" : `${(value - since).toFixed(0)} s`);
  console.log(
    renderTable([
      ["measure", "result"],
      [`from the first append until the topic had ${SEGMENTS_GOAL} segments`, seconds(splitAt)],
      ["most segments", String(Math.max(...samples.map(({ segmentCount }) => segmentCount)))],
      [`until every node stayed within ${SHARE_GOAL} times its share`, seconds(evenAt)],
      [`highest share of a node after ${GOAL_SECONDS} s`, topShare.toFixed(2)],
      ["records per second on each node, before the load ended", loaded.at(-1)?.nodeRates.map(Math.round).join(", ") ?? ""],
      ["from the end of the load until the topic had one segment", seconds(mergedAt, loadSeconds)],
      ["slowest append", `${Math.max(...writers.map(({ slowestMs }) => slowestMs)).toFixed(0)} ms`],
      ["failed requests", `${failures.length} of ${sum(writers.map(({ requests }) => requests))}`],
      ["records sent, read back, out of order", `${sent}, ${read.count}, ${read.misplaced}`],
    ]),
  );
  for (const failure of failures.slice(0, 10)) console.log(failure);
  const hasScaled = splitAt !== undefined && splitAt <= GOAL_SECONDS && topShare <= SHARE_GOAL && mergedAt !== undefined;
  return hasScaled && failures.length === 0 && read.count === sent && read.misplaced === 0;
}
