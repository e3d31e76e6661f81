/**
 * The memory benchmark: how much memory one node needs for many small streams, and how long it takes to restart.
 *
 *   bun run bench:memory [--streams 100000] [--batch] [--source] [--flags "..."]
 *
 * Each stream gets 10 records of 100 B, one per append (with `--batch`, all in one). The benchmark waits until the node has
 * uploaded everything, and then until it is idle. It then restarts the node twice: after a graceful stop, and after a
 * kill that follows more appends.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { sendAll } from "./lib/bulk.ts";
import { describeMachine } from "./lib/machine.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { ourServer } from "./lib/subjects.ts";

const RECORDS = 10;
const RECORD = "x".repeat(100);
/** An upload starts within a minute of the oldest pending record. */
const UPLOAD_MS_MAX = 180_000;
/** Sessions are dropped after a minute of inactivity. */
const IDLE_MS = 90_000;
/** Streams that get one more record before the node is killed, so that the next start has a backlog to recover. */
const BACKLOG_STREAMS = 20_000;

const { values } = parseArgs({
  options: {
    streams: { type: "string", default: "100000" },
    batch: { type: "boolean", default: false },
    source: { type: "boolean", default: false },
    flags: { type: "string", default: "" },
  },
});

const streams = Number(values.streams);
const flags = values.flags.split(" ").filter((flag) => flag !== "");
const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags });
for (const line of describeMachine()) console.log(line);
console.log(subject.description);

const rows: string[][] = [["what", "result"]];
function note(what: string, result: string): void {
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

async function run(): Promise<void> {
  const prepared = await subject.prepare(join(directory, "data"));
  const log = join(directory, "log");
  const port = Number(new URL(prepared.endpoints.durableStreams).port);
  const admin = new URL(prepared.probe.url).origin;
  let server = await ServerProcess.start(prepared, log);
  note("RSS of an empty node", mebibytes(server));
  try {
    const seconds = await timed(() => sendAll(port, streams, (at) => requestOf("PUT", at, "")));
    note(`${streams} creates`, `${Math.round(streams / seconds)} /s`);
    note("RSS after them", mebibytes(server));
    const appends = values.batch ? streams : streams * RECORDS;
    const appendSeconds = await timed(() =>
      sendAll(port, appends, (at) => requestOf("POST", at % streams, values.batch ? batchOf() : RECORD)),
    );
    note(`${appends} appends`, `${Math.round(appends / appendSeconds)} /s`);
    note("RSS after them", mebibytes(server));
    const uploadSeconds = await timed(() => untilUploaded(admin));
    note("everything uploaded after", `${uploadSeconds.toFixed(0)} s`);
    note("RSS after upload", mebibytes(server));
    await Bun.sleep(IDLE_MS);
    note("RSS when idle", mebibytes(server));
    const stopSeconds = await timed(() => server.stop());
    note("graceful stop", `${stopSeconds.toFixed(2)} s`);
    server = await ServerProcess.start(prepared, log);
    note("ready after a graceful stop", `${(server.readyMs / 1000).toFixed(2)} s`);
    note("RSS after that start", mebibytes(server));
    await sendAll(port, Math.min(BACKLOG_STREAMS, streams), (at) => requestOf("POST", at, values.batch ? batchOf() : RECORD));
    await server.kill();
    server = await ServerProcess.start(prepared, log);
    note("ready after kill -9", `${(server.readyMs / 1000).toFixed(2)} s`);
    note("RSS after that start", mebibytes(server));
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

/** Waits until the node's object count is above zero and stable, with no upload in progress. */
async function untilUploaded(admin: string): Promise<void> {
  const startedMs = performance.now();
  let stableSinceMs = startedMs;
  let objects = 0;
  // Wait longer than the upload interval, after which any remaining records start another upload.
  while (performance.now() - stableSinceMs < 65_000 || objects === 0) {
    if (performance.now() - startedMs > UPLOAD_MS_MAX) throw new Error("timed out waiting for the node to finish uploading");
    const cluster = (await (await fetch(`${admin}/admin/cluster`)).json()) as { objectCount: number; preparedObjectCount: number };
    if (cluster.objectCount !== objects || cluster.preparedObjectCount > 0) stableSinceMs = performance.now();
    objects = cluster.objectCount;
    await Bun.sleep(250);
  }
}

async function timed(work: () => Promise<void>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return (performance.now() - startedMs) / 1000;
}

function mebibytes(server: ServerProcess): string {
  return `${Math.round(server.residentBytes() / 2 ** 20)} MiB`;
}
