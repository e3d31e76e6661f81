/**
 * Measures balancing by traffic on three real nodes: how soon the busy streams of one node are spread, whether they then stay put,
 * and what the moves cost their writers.
 *
 *   bun bench/balancing.ts [--streams 6] [--rate 100] [--watch 360] [--source]
 *
 * Each node starts with the same number of streams, so counts give no reason to move any. Those of node 1 each get `--rate` appends
 * of 100 B per second, at random intervals. The nodes share a SQLite database and a directory as their store. Exits with 1 if the
 * streams are not spread within 60 s, if one moves in the `--watch` seconds after that, or if a record is lost.
 */
import { parseArgs } from "node:util";
import type { ClusterResponse, NodesResponse, StreamResponse } from "../src/node/admin/schemas/cluster.ts";
import { type BenchNode, fetchJson, LocalCluster } from "./lib/local-cluster.ts";
import { renderTable } from "./lib/report.ts";
import { sum } from "./lib/statistics.ts";

const NODE_IDS = [1, 2, 3];
const RECORD = "x".repeat(100);
const SPREAD_MS_GOAL = 60_000;
const POLL_MS = 250;
/** A writer gives up on an append after this long. */
const APPEND_MS_MAX = 60_000;

interface Writer {
  readonly name: string;
  acknowledged: number;
  retried: number;
  slowestMs: number;
}

const { values } = parseArgs({
  options: {
    streams: { type: "string", default: "6" },
    rate: { type: "string", default: "100" },
    watch: { type: "string", default: "360" },
    source: { type: "boolean", default: false },
  },
});
const streamCount = Number(values.streams);
await using cluster = await LocalCluster.start({ nodeCount: NODE_IDS.length, fromSource: values.source });
process.exitCode = (await measure(cluster)) ? 0 : 1;

/** Returns whether the goals were met. */
async function measure({ nodes, first }: LocalCluster): Promise<boolean> {
  const names = Array.from({ length: streamCount }, (_, at) => `/busy/${at}`);
  for (const name of names) {
    for (const [at, { pico }] of nodes.entries()) await createStream(at === 0 ? pico + name : `${pico}/idle-${at}${name}`);
  }
  const writers = names.map((name) => ({ name, acknowledged: 0, retried: 0, slowestMs: 0 }));
  const stop = new AbortController();
  const writing = Promise.all(writers.map((writer) => write(first.pico, writer, stop.signal)));
  const watched = watch(first, names).finally(() => stop.abort());
  const [{ spreadMs, moves, laterMoves, rates }] = await Promise.all([watched, writing]);

  const stored = await Promise.all(names.map((name) => tailOf(first.pico + name)));
  const isComplete = writers.every(({ acknowledged }, at) => stored[at] === acknowledged);
  console.log(
    renderTable([
      ["measure", "result"],
      ["busy streams spread after", spreadMs === null ? "never" : `${(spreadMs / 1000).toFixed(1)} s`],
      ["moves of busy streams", String(moves)],
      [`moves of any stream in the ${values.watch} s after the first minute`, String(laterMoves)],
      ["records per second on each node, at the end", rates.join(", ")],
      ["slowest append", `${Math.max(...writers.map(({ slowestMs }) => slowestMs)).toFixed(0)} ms`],
      ["appends retried after a 503", String(sum(writers.map(({ retried }) => retried)))],
      ["records acknowledged, stored", `${sum(writers.map(({ acknowledged }) => acknowledged))}, ${sum(stored)}`],
    ]),
  );
  return spreadMs !== null && laterMoves === 0 && isComplete;
}

async function watch({ admin }: BenchNode, names: readonly string[]) {
  const startedMs = performance.now();
  const describe = () => Promise.all(names.map((name) => fetchJson<typeof StreamResponse.static>(`${admin}/admin/streams${name}`)));
  const countMoves = async () => {
    const { moves } = await fetchJson<typeof ClusterResponse.static>(`${admin}/admin/cluster`);
    return moves.reduce((total, move) => total + move.streamCount, 0);
  };
  let spreadMs: number | null = null;
  while (spreadMs === null && performance.now() - startedMs < SPREAD_MS_GOAL) {
    const streams = await describe();
    const counts = NODE_IDS.map((id) => streams.filter(({ nodeId }) => nodeId === id).length);
    const isSettled = streams.every(({ nodeId, pendingTransfer }) => nodeId !== null && pendingTransfer === null);
    if (isSettled && Math.max(...counts) - Math.min(...counts) <= 1) spreadMs = performance.now() - startedMs;
    await Bun.sleep(POLL_MS);
  }
  await Bun.sleep(Math.max(0, startedMs + SPREAD_MS_GOAL - performance.now()));
  const movesBefore = await countMoves();
  await Bun.sleep(Number(values.watch) * 1000);
  const { nodes: described } = await fetchJson<typeof NodesResponse.static>(`${admin}/admin/nodes`);
  return {
    spreadMs,
    // A stream's epoch starts at 1 and counts its owners.
    moves: (await describe()).reduce((total, { epoch }) => total + epoch - 1, 0),
    laterMoves: (await countMoves()) - movesBefore,
    rates: described.map(({ appendRecordsPerSec }) => Math.round(appendRecordsPerSec ?? Number.NaN)),
  };
}

/** Appends one record at a time, and keeps to the node that it was last redirected to. */
async function write(origin: string, writer: Writer, signal: AbortSignal): Promise<void> {
  let url = origin + writer.name;
  let dueMs = performance.now();
  while (!signal.aborted) {
    const startedMs = performance.now();
    for (;;) {
      const response = await fetch(url, { method: "POST", headers: { "content-type": "text/plain" }, body: RECORD });
      const text = await response.text();
      url = response.url;
      if (response.ok) break;
      if (response.status !== 503 || performance.now() - startedMs > APPEND_MS_MAX) throw new Error(`${url}: ${response.status} ${text}`);
      writer.retried += 1;
      await Bun.sleep(POLL_MS);
    }
    writer.acknowledged += 1;
    writer.slowestMs = Math.max(writer.slowestMs, performance.now() - startedMs);
    // Exponential gaps make the rate as noisy as that of many independent clients.
    dueMs += (-Math.log(1 - Math.random()) * 1000) / Number(values.rate);
    await Bun.sleep(Math.max(0, dueMs - performance.now()));
  }
}

async function createStream(url: string): Promise<void> {
  const response = await fetch(url, { method: "PUT", headers: { "content-type": "text/plain" } });
  if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`);
}

async function tailOf(url: string): Promise<number> {
  return Number((await fetch(url, { method: "HEAD" })).headers.get("pico-next-seq"));
}
