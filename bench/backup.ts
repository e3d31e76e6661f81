/**
 * Measures `pico backup` and `pico restore` between a node's directory and MinIO, next to plain copies of the same files.
 *
 *   bun bench/backup.ts [--gib 1] [--source]
 *
 * The node is stopped during each step, so that its merges do not change what there is to copy. The requests of every step pass through a
 * proxy that counts them. Needs MinIO (`scripts/minio.ts`), and three times the size on the disk of `PICO_BENCH_DIR`.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MINIO_BUCKET, startMinio } from "../scripts/minio.ts";
import { isStreamError } from "../src/client/core/errors/stream-error.ts";
import { PicoClient } from "../src/client/index.ts";
import { formatBytes } from "../src/lib/format-count.ts";
import { MIB } from "../src/lib/units.ts";
import { BucketTap } from "../test/support/bucket-tap.ts";
import { describeMachine } from "./lib/machine.ts";
import { memoryBytesOf } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { ourServer } from "./lib/subjects.ts";

const STREAMS = ["/a", "/b", "/c", "/d"];
const SAMPLE_MS = 10;
const APPEND_ATTEMPTS_MAX = 300;
const APPEND_RETRY_MS = 200;

interface Bucket extends AsyncDisposable {
  readonly tap: BucketTap;
  readonly environment: Readonly<Record<string, string>>;
}

const { values } = parseArgs({ options: { gib: { type: "string", default: "1" }, source: { type: "boolean", default: false } } });
const mibPerStream = Math.ceil((Number(values.gib) * 1024) / STREAMS.length);
if (!(mibPerStream > 0)) throw new Error(`invalid --gib "${values.gib}": expected a positive number`);
const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags: [] });
const root = makeTempDirectory();
const data = join(root, "data");
const copy = join(root, "copy");
const rows: string[][] = [[`${values.gib} GiB`, "time", "peak memory", "requests", "sent", "received"]];
try {
  console.log([...describeMachine("one command and MinIO"), subject.description].join("\n"));
  await fill(mibPerStream);
  await measurePlainCopies();
  await measureBackups();
  console.log(`\n${renderTable(rows)}`);
} finally {
  removeDirectory(root);
}

async function measurePlainCopies(): Promise<void> {
  await using bucket = await startBucket();
  const script = [process.execPath, join(import.meta.dir, "lib/plain-copy.ts")];
  await measure("plain copy to the bucket", bucket, [...script, "up", data, bucket.tap.endpoint, MINIO_BUCKET]);
  await measure("plain copy from the bucket", bucket, [...script, "down", copy, bucket.tap.endpoint, MINIO_BUCKET]);
  removeDirectory(copy);
}

async function measureBackups(): Promise<void> {
  await using bucket = await startBucket();
  const { command } = await subject.prepare(data);
  const pico = command.slice(0, command.indexOf("serve"));
  const archive = bucket.tap.uri(MINIO_BUCKET);
  const backup = [...pico, "backup", "--data-dir", data, "--to"];
  await measure("backup to a data directory", bucket, [...backup, copy]);
  removeDirectory(copy);
  await measure("first backup to the bucket", bucket, [...backup, archive]);
  const addedMib = Math.ceil(mibPerStream / 100);
  await fill(addedMib);
  await measure(`second backup, ${addedMib * STREAMS.length} MiB later`, bucket, [...backup, archive]);
  await measure("backup with --verify", bucket, [...backup, archive, "--verify"]);
  await measure("restore", bucket, [...pico, "restore", "--data-dir", copy, "--from", archive]);
  await forEachStream(copy, async (client, name) => {
    const { tail } = await client.stream(name).head();
    if (tail !== mibPerStream + addedMib) throw new Error(`the restored ${name} has ${tail} records instead of ${mibPerStream + addedMib}`);
  });
}

/** Disposing of it removes its data. */
async function startBucket(): Promise<Bucket> {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(join(root, "minio"), removeDirectory);
  mkdirSync(directory);
  const minio = stack.adopt(await startMinio(directory), (server) => server.stop());
  const tap = stack.use(await BucketTap.start(minio.endpoint));
  return Object.assign(stack.move(), { tap, environment: minio.environment });
}

/** Appends this many records of 1 MiB to each stream. They do not compress. */
function fill(count: number): Promise<void> {
  return forEachStream(data, async (client, name) => {
    await client.stream(name).create();
    for (let at = 0; at < count; at++) await append(client, name, crypto.getRandomValues(new Uint8Array(MIB)));
  });
}

/** The uploads fall behind a long fill, and the node then rejects appends until its backlog has space. */
async function append(client: PicoClient, name: string, body: Uint8Array): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await client.stream(name).append(body);
      return;
    } catch (error) {
      const isRejected = isStreamError(error) && error.code === "unavailable" && !error.isOutcomeUnknown;
      if (!isRejected || attempt === APPEND_ATTEMPTS_MAX) throw error;
      await Bun.sleep(APPEND_RETRY_MS);
    }
  }
}

/** Runs a node on the directory meanwhile. */
async function forEachStream(directory: string, work: (client: PicoClient, name: string) => Promise<void>): Promise<void> {
  const prepared = await subject.prepare(directory);
  const server = await ServerProcess.start(prepared, join(root, "log"));
  try {
    const client = new PicoClient({ url: prepared.endpoints.pico ?? "" });
    await Promise.all(STREAMS.map((name) => work(client, name)));
  } finally {
    await server.stop();
  }
}

async function measure(label: string, { tap, environment }: Bucket, command: readonly string[]): Promise<void> {
  const before = { ...tap.counts };
  const startedMs = performance.now();
  const child = Bun.spawn([...command], { env: environment, stdio: ["ignore", "ignore", "pipe"] });
  // Sampled, because the peak that Linux reports at the exit includes the parent's memory at the fork.
  let peakBytes = 0;
  const sampler = setInterval(() => {
    peakBytes = memoryBytesOf(child.pid, "VmHWM") || peakBytes;
  }, SAMPLE_MS);
  const [errors, exitCode] = await Promise.all([child.stderr.text(), child.exited.finally(() => clearInterval(sampler))]);
  if (exitCode !== 0) throw new Error(`${label} failed: ${errors}`);
  const row = [
    label,
    `${((performance.now() - startedMs) / 1000).toFixed(1)} s`,
    `${Math.round(peakBytes / MIB)} MiB`,
    `${tap.counts.requests - before.requests}`,
    formatBytes(tap.counts.sentBytes - before.sentBytes),
    formatBytes(tap.counts.receivedBytes - before.receivedBytes),
  ];
  console.error(row.join(", "));
  rows.push(row);
}
