/**
 * The memory benchmark: how much memory one node needs for many small streams, and how long it takes to restart.
 *
 *   npm run bench -- memory [--streams 100000] [--batch] [--source] [--flags "..."] [--json FILE]
 *
 * Each stream gets 10 records of 100 B, one per append (with `--batch`, all in one). The benchmark waits until the node has
 * uploaded everything, and then for 65 s more, until it has settled. It then restarts the node twice: after a graceful stop, and after a
 * kill that follows more appends.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { sendAll } from "./lib/bulk.ts";
import { describeMachine } from "./lib/machine.ts";
import { NodeMetrics } from "./lib/node-metrics.ts";
import { memoryBytesOf } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { ourServer } from "./lib/subjects.ts";

const RECORDS = 10;
const RECORD = "x".repeat(100);
/** An upload starts within a minute of the oldest pending record. */
const UPLOAD_MS_MAX = 180_000;
/** A node drops what it has not used for a minute. */
const SETTLE_MS = 65_000;
/** Streams that get one more record before the node is killed, so that the next start has a backlog to recover. */
const BACKLOG_STREAMS = 20_000;

const { values } = parseArgs({
  options: {
    streams: { type: "string", default: "100000" },
    batch: { type: "boolean", default: false },
    source: { type: "boolean", default: false },
    flags: { type: "string", default: "" },
    json: { type: "string" },
  },
});

const streams = Number(values.streams);
const flags = values.flags.split(" ").filter((flag) => flag !== "");
const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags });
const machine = describeMachine();
for (const line of machine) console.log(line);
console.log(subject.description);

const rows: string[][] = [["what", "result"]];
const results: Record<string, number> = {};
/** `key` names the value in the JSON file. */
function note(key: string, what: string, value: number, unit: "MiB" | "/s" | "s"): void {
  const result = `${value.toFixed(unit === "s" ? 2 : 0)} ${unit}`;
  results[key] = value;
  rows.push([what, result]);
  console.error(`${what}: ${result}`);
}

const directory = makeTempDirectory();
mkdirSync(directory, { recursive: true });
try {
  await run();
} finally {
  removeDirectory(directory);
}
console.log(`\n${renderTable(rows)}`);
if (values.json !== undefined) {
  const report = { machine, description: subject.description, streams, batch: values.batch, ...results };
  writeFileSync(values.json, `${JSON.stringify(report, null, 2)}\n`);
}

async function run(): Promise<void> {
  const prepared = await subject.prepare(join(directory, "data"));
  const log = join(directory, "log");
  const port = Number(new URL(prepared.endpoints.durableStreams).port);
  const admin = new URL(prepared.probe.url).origin;
  let server = await ServerProcess.start(prepared, log);
  const noteMemory = (key: string, what: string) => note(key, what, server.residentBytes() / 2 ** 20, "MiB");
  noteMemory("emptyMiB", "RSS of an empty node");
  try {
    const seconds = await timed(() => sendAll(port, streams, (at) => requestOf("PUT", at, "")));
    note("createsPerSecond", `${streams} creates`, streams / seconds, "/s");
    noteMemory("afterCreatesMiB", "RSS after them");
    const appends = values.batch ? streams : streams * RECORDS;
    const appendSeconds = await timed(() =>
      sendAll(port, appends, (at) => requestOf("POST", at % streams, values.batch ? batchOf() : RECORD)),
    );
    note("appendsPerSecond", `${appends} appends`, appends / appendSeconds, "/s");
    noteMemory("afterAppendsMiB", "RSS after them");
    note("uploadedAfterSeconds", "everything uploaded after", await timed(() => untilUploaded(admin)), "s");
    noteMemory("atUploadMiB", "RSS at that moment");
    await Bun.sleep(SETTLE_MS);
    noteMemory("afterUploadMiB", "RSS after upload, settled");
    note("peakMiB", "peak RSS", memoryBytesOf(server.pid, "VmHWM") / 2 ** 20, "MiB");
    note("stopSeconds", "graceful stop", await timed(() => server.stop()), "s");
    server = await ServerProcess.start(prepared, log);
    note("readyAfterStopSeconds", "ready after a graceful stop", server.readyMs / 1000, "s");
    noteMemory("afterStopMiB", "RSS after that start");
    await sendAll(port, Math.min(BACKLOG_STREAMS, streams), (at) => requestOf("POST", at, values.batch ? batchOf() : RECORD));
    await server.kill();
    server = await ServerProcess.start(prepared, log);
    note("readyAfterKillSeconds", "ready after kill -9", server.readyMs / 1000, "s");
    noteMemory("afterKillMiB", "RSS after that start");
  } finally {
    await server.kill();
  }
}

function requestOf(method: string, at: number, body: string): string {
  const type = values.batch ? "application/json" : "text/plain";
  return `${method} /memory/${at} HTTP/1.1\r\nHost: localhost\r\nContent-Type: ${type}\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}

/** A JSON array: each element becomes a record. */
function batchOf(): string {
  return JSON.stringify(Array.from({ length: RECORDS }, () => RECORD));
}

async function untilUploaded(admin: string): Promise<void> {
  const startedMs = performance.now();
  while ((await NodeMetrics.read(admin)).value("pico_wal_backlog_bytes") > 0) {
    if (performance.now() - startedMs > UPLOAD_MS_MAX) throw new Error("timed out waiting for the node to finish uploading");
    await Bun.sleep(1000);
  }
}

async function timed(work: () => Promise<void>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return (performance.now() - startedMs) / 1000;
}
