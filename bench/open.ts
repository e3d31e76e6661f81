/**
 * Measures `pico open` on an archive of many streams in MinIO: the time until it serves, its memory, and its requests to the bucket.
 *
 *   bun bench/open.ts [--streams 100000] [--source]
 *
 * Each stream has one record of 100 B. The node is stopped before the backup, so the records are in data objects. The requests pass through
 * a proxy that counts them. Needs MinIO (`scripts/minio.ts`).
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MINIO_BUCKET, startMinio } from "../scripts/minio.ts";
import { PicoClient } from "../src/client/index.ts";
import { formatBytes } from "../src/lib/format-count.ts";
import { MIB } from "../src/lib/units.ts";
import { BucketTap } from "../test/support/bucket-tap.ts";
import { sendAll } from "./lib/bulk.ts";
import { describeMachine } from "./lib/machine.ts";
import { cpuSecondsOf, memoryBytesOf } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { ourServer } from "./lib/subjects.ts";

const RECORD = "x".repeat(100);
const SAMPLED_STREAMS = 100;

const { values } = parseArgs({ options: { streams: { type: "string", default: "100000" }, source: { type: "boolean", default: false } } });
const streamCount = Number(values.streams);
if (!Number.isInteger(streamCount) || streamCount < 1)
  throw new Error(`invalid --streams "${values.streams}": expected a positive integer`);
const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags: [] });
const rows: string[][] = [[`${streamCount} streams`, "time", "CPU", "peak memory", "requests", "received"]];
console.log([...describeMachine("one command and MinIO"), subject.description].join("\n"));

await using stack = new AsyncDisposableStack();
const root = stack.adopt(makeTempDirectory(), removeDirectory);
const data = join(root, "data");
const prepared = await subject.prepare(data);
const pico = prepared.command.slice(0, prepared.command.indexOf("serve"));
await fill();

mkdirSync(join(root, "minio"));
const minio = stack.adopt(await startMinio(join(root, "minio")), (server) => server.stop());
const tap = stack.use(await BucketTap.start(minio.endpoint));
const archive = tap.uri(MINIO_BUCKET);
const backup = Bun.spawn([...pico, "backup", "--data-dir", data, "--to", archive], { env: minio.environment, stdout: "inherit" });
if ((await backup.exited) !== 0) throw new Error("the backup failed");

const child = Bun.spawn([...pico, "open", "--from", archive], { env: minio.environment, stdout: "pipe" });
stack.defer(() => child.kill("SIGKILL"));
const client = await measure("open", awaitServing);
await measure("first read", () => read(0));
await measure(`read ${SAMPLED_STREAMS} other streams`, async () => {
  for (let at = 1; at <= SAMPLED_STREAMS; at++) await read(Math.floor(((streamCount - 1) * at) / SAMPLED_STREAMS));
});
const stoppingMs = performance.now();
child.kill("SIGTERM");
if ((await child.exited) !== 0) throw new Error("pico open did not stop cleanly");
console.log(`\n${renderTable(rows)}\nstopped in ${Math.round(performance.now() - stoppingMs)} ms`);

async function fill(): Promise<void> {
  const server = await ServerProcess.start(prepared, join(root, "log"));
  try {
    const port = Number(new URL(prepared.endpoints.durableStreams ?? "").port);
    const headers = `Host: 127.0.0.1\r\nContent-Type: text/plain\r\nContent-Length: ${RECORD.length}`;
    await sendAll(port, streamCount, (at) => `PUT /chats/${at} HTTP/1.1\r\n${headers}\r\n\r\n${RECORD}`);
  } finally {
    await server.stop();
  }
}

async function awaitServing(): Promise<PicoClient> {
  let output = "";
  for await (const chunk of child.stdout.values({ preventCancel: true })) {
    output += Buffer.from(chunk).toString();
    const [, url, token] = /PICO_ENDPOINT=(\S+) .*PICO_TOKEN=(\S+) /.exec(output) ?? [];
    if (url !== undefined && token !== undefined) return new PicoClient({ url, token });
  }
  throw new Error("pico open exited before it served");
}

async function read(index: number): Promise<void> {
  const { records } = await client.stream(`/chats/${index}`).read();
  if (records.length !== 1) throw new Error(`/chats/${index} has ${records.length} records instead of 1`);
}

async function measure<Result>(label: string, step: () => Promise<Result>): Promise<Result> {
  const before = { ...tap.counts, cpuSeconds: cpuSecondsOf(child.pid), atMs: performance.now() };
  const result = await step();
  rows.push([
    label,
    `${((performance.now() - before.atMs) / 1000).toFixed(2)} s`,
    `${(cpuSecondsOf(child.pid) - before.cpuSeconds).toFixed(2)} s`,
    `${Math.round(memoryBytesOf(child.pid, "VmHWM") / MIB)} MiB`,
    `${tap.counts.requests - before.requests}`,
    formatBytes(tap.counts.receivedBytes - before.receivedBytes),
  ]);
  return result;
}
