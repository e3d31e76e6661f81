/**
 * The latency of 100 B appends over 64 connections, sustained across uploads and a compaction, beside the Rust server.
 *
 *   bun bench/uploads.ts [--rounds 1] [--seconds 60] [--baseline CHECKOUT] [--source] [--flags "..."] [--json FILE]
 *
 * A compaction starts at eight data objects, which small appends take minutes to fill. So each PicoMQ node first gets six
 * objects from large appends. The table shows how many uploads and compactions then finished during the measurement.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { describeMachine } from "./lib/machine.ts";
import { NodeMetrics } from "./lib/node-metrics.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { median, ratio, sum } from "./lib/statistics.ts";
import { append, createStream } from "./lib/stream-client.ts";
import { ourServer, rustPeer, type Subject } from "./lib/subjects.ts";
import { runWrk } from "./lib/wrk.ts";

const PATHS = Array.from({ length: 64 }, (_, at) => `/uploads/${at}`);
const TYPE = "application/octet-stream";
const PREFILLED_OBJECTS = 6;
const PREFILL_RECORD = new Uint8Array(48 * 1024);
const WARM_UP_SECONDS = 3;

interface Round {
  readonly appendsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Zero for the Rust server. */
  readonly uploads: number;
  readonly compactions: number;
}

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "1" },
    seconds: { type: "string", default: "60" },
    baseline: { type: "string" },
    source: { type: "boolean", default: false },
    flags: { type: "string", default: "" },
    json: { type: "string" },
  },
});
const settings = { rounds: Number(values.rounds), seconds: Number(values.seconds) };

async function measureRound(subject: Subject, directory: string): Promise<Round> {
  const prepared = await subject.prepare(join(directory, "data"));
  const server = await ServerProcess.start(prepared, join(directory, "log"));
  try {
    const target = { url: prepared.endpoints.durableStreams, protocol: "durableStreams" } as const;
    const isOurs = subject.id !== "rust";
    const count = async (name: string) => (isOurs ? (await NodeMetrics.read(new URL(prepared.probe.url).origin)).value(name) : 0);
    const countWork = () => Promise.all([count("pico_upload_duration_seconds_count"), count("pico_compactions_total")]);
    for (const path of PATHS) await createStream(target, path, TYPE);
    while (isOurs && (await count("pico_uploaded_objects_total")) < PREFILLED_OBJECTS) {
      await Promise.all(PATHS.map((path) => append(target, path, TYPE, PREFILL_RECORD)));
    }
    const load = { url: target.url, method: "POST", paths: PATHS, bodyBytes: 100, connections: PATHS.length, directory } as const;
    await runWrk({ ...load, seconds: WARM_UP_SECONDS });
    const before = await countWork();
    const { requests, seconds, p50Ms, p99Ms } = await runWrk({ ...load, seconds: settings.seconds });
    const after = await countWork();
    return { appendsPerSecond: requests / seconds, p50Ms, p99Ms, uploads: after[0] - before[0], compactions: after[1] - before[1] };
  } finally {
    await server.kill();
  }
}

const common = { fromSource: values.source, flags: values.flags.split(" ").filter((flag) => flag !== "") };
const subjects = [
  ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), ...common }),
  values.baseline === undefined ? null : ourServer({ id: "baseline", checkout: values.baseline, ...common }),
  rustPeer(),
].filter((subject) => subject !== null);
const machine = describeMachine();
for (const line of machine) console.log(line);
for (const { id, description } of subjects) console.log(`${id}: ${description}`);
console.log(`rounds: ${settings.rounds} of ${settings.seconds} s, in turn, each on a new server\n`);

const results = subjects.map(({ id, description }) => ({ subject: id, description, rounds: [] as Round[] }));
for (let round = 0; round < settings.rounds; round++) {
  for (const [at, subject] of subjects.entries()) {
    const directory = makeTempDirectory();
    try {
      results[at]?.rounds.push(await measureRound(subject, directory));
    } finally {
      removeDirectory(directory);
    }
  }
}

const references = results.find(({ subject }) => subject === "rust")?.rounds.map(({ p99Ms }) => p99Ms);
const rows = results.map(({ subject, rounds }) => {
  const column = (name: keyof Round) => rounds.map((round) => round[name]);
  return [
    subject,
    median(column("appendsPerSecond")).toFixed(0),
    median(column("p50Ms")).toFixed(1),
    median(column("p99Ms")).toFixed(1),
    references === undefined ? "-" : ratio(column("p99Ms"), references).toFixed(2),
    String(sum(column("uploads"))),
    String(sum(column("compactions"))),
  ];
});
console.log(renderTable([["server", "appends/s", "p50 ms", "p99 ms", "p99 x rust", "uploads", "compactions"], ...rows]));
if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify({ machine, settings, results }, null, 2)}\n`);
