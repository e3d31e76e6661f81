/**
 * The latency of appends under a load that lasts through uploads and merges: 100 B over 64 connections, each with its own stream.
 *
 *   bun bench/sustained.ts [--seconds 120] [--baseline CHECKOUT] [--source] [--json FILE]
 *
 * The servers run one after another, so that one's background work cannot fall into another's time. When a server stalls, wrk also
 * counts the requests that it would have sent meanwhile.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../src/lib/units.ts";
import { describeMachine } from "./lib/machine.ts";
import { NodeMetrics } from "./lib/node-metrics.ts";
import { memoryBytesOf } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { createStream } from "./lib/stream-client.ts";
import { ourServer, rustPeer, type Subject, type SubjectId } from "./lib/subjects.ts";
import { runWrk, type WrkResult } from "./lib/wrk.ts";

const CONNECTIONS = 64;
const WARM_UP_SECONDS = 5;

export interface SustainedResult extends WrkResult {
  readonly subject: SubjectId;
  readonly cpuMicroseconds: number;
  readonly peakMib: number;
  /** Null for a server other than PicoMQ. */
  readonly uploads: number | null;
  readonly merges: number | null;
}

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "120" },
    baseline: { type: "string" },
    source: { type: "boolean", default: false },
    json: { type: "string" },
  },
});
const subjects = [
  ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags: [] }),
  rustPeer(),
  values.baseline === undefined ? null : ourServer({ id: "baseline", checkout: values.baseline, fromSource: values.source, flags: [] }),
].filter((subject) => subject !== null);
for (const line of describeMachine()) console.log(line);
for (const { id, description } of subjects) console.log(`${id}: ${description}`);

const results: SustainedResult[] = [];
for (const subject of subjects) results.push(await measure(subject));
const columns = ["server", "appends /s", "p50 ms", "p99 ms", "worst ms", "cpu µs/op", "peak MiB", "uploads", "merges"];
const rows = results.map((result) => [
  result.subject,
  (result.requests / result.seconds).toFixed(0),
  ...[result.p50Ms, result.p99Ms, result.maxMs, result.cpuMicroseconds].map((value) => value.toFixed(1)),
  ...[result.peakMib, result.uploads, result.merges].map((value) => value?.toFixed(0) ?? "-"),
]);
console.log(`\n${renderTable([columns, ...rows])}`);
if (values.json !== undefined) await Bun.write(values.json, `${JSON.stringify(results, null, 2)}\n`);

async function measure(subject: Subject): Promise<SustainedResult> {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(makeTempDirectory(), removeDirectory);
  const prepared = await subject.prepare(join(directory, "data"));
  const server = stack.adopt(await ServerProcess.start(prepared, join(directory, "log")), (started) => started.kill());
  const url = prepared.endpoints.durableStreams;
  const paths = Array.from({ length: CONNECTIONS }, (_, at) => `/sustained-${at}`);
  for (const path of paths) await createStream({ url, protocol: "durableStreams" }, path, "application/octet-stream");
  const load = (seconds: number): Promise<WrkResult> =>
    runWrk({ url, directory, method: "POST", paths, bodyBytes: 100, connections: CONNECTIONS, seconds });
  await load(WARM_UP_SECONDS);
  const cpuBefore = server.cpuSeconds();
  const result = await load(Number(values.seconds));
  const cpuMicroseconds = ((server.cpuSeconds() - cpuBefore) * 1e6) / result.requests;
  const metrics = subject.id === "rust" ? null : await NodeMetrics.read(new URL(prepared.probe.url).origin);
  return {
    ...result,
    subject: subject.id,
    cpuMicroseconds,
    peakMib: memoryBytesOf(server.pid, "VmHWM") / MIB,
    uploads: metrics?.value("pico_upload_duration_seconds_count") ?? null,
    merges: metrics?.value("pico_compactions_total") ?? null,
  };
}
