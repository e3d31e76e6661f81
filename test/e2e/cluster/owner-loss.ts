/**
 * Measures failover of a heavily loaded owner. After `kill -9`, each of its streams is polled through another node until its
 * last acknowledged record is readable, which must take at most 10 s. Then all records are verified. Meanwhile a third node
 * must accept every append to its own streams; their latency before and after the kill is printed.
 *
 *   bun test/e2e/cluster/owner-loss.ts [--streams N] [--mib N] [--database-ms N] [--alone]
 *
 * - `--streams`: the number of streams, each with two small records. @default 20000
 * - `--mib`: write this many MiB to 500 streams instead, without uploading them.
 * - `--database-ms`: the latency added to each database response. @default 0
 * - `--alone`: omit the concurrent appends, which use much of a small machine's CPU.
 *
 * Almost nothing is uploaded before the kill, unless there are very many WAL segments. Reading this many streams takes time in
 * itself, so the same readers also run before the kill, and their time to reach a stream is subtracted from its result.
 */
import { parseArgs } from "node:util";
import { isMinioThere, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, startPostgres } from "../../../scripts/postgres.ts";
import { SLOTS_MAX } from "../../../src/domain/limits.ts";
import { startLatencyProxy } from "../../io/sql/postgres/wire.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { BYSTANDER_STREAMS, Bystander } from "./bystander.ts";
import { describeTimes } from "./describe-times.ts";
import { HttpConnection } from "./http-connection.ts";
import { PostgresCluster } from "./postgres-cluster.ts";

const READABLE_MS_MAX = 10_000;
/** The live node with the lowest id, which recovers the victim. */
const SUCCESSOR = 1;
const OTHER = 2;
const VICTIM = 3;
/** With fewer connections, the measured time would be spent in the readers' own queue. */
const CONNECTIONS = 256;
const READ_TIMEOUT_MS = 120_000;
/** The delay between two polls of a stream, so that the readers do not slow down the recovery. */
const PAUSE_MS = 100;
const MIB = 1024 * 1024;
const LARGE_STREAMS = 500;
const LARGE_RECORD_BYTES = 64 * 1024;
/** The limit on data awaiting upload. The upload threshold may be at most two fifths of it. */
const BACKLOG_BYTES = 1000 * MIB;
const UPLOAD_BYTES = 400 * MIB;

interface Plan {
  readonly streamCount: number;
  readonly recordsPerStream: number;
  readonly recordBytes: number;
}

interface Reading {
  /** The `performance.now()` time of the last failed read, or null if none failed. */
  readonly rejectedMs: number | null;
  /** The duration of the successful request. */
  readonly responseMs: number;
}

const { values } = parseArgs({
  options: {
    streams: { type: "string", default: "20000" },
    mib: { type: "string" },
    "database-ms": { type: "string", default: "0" },
    alone: { type: "boolean", default: false },
  },
});

process.exit(await main());

async function main(): Promise<number> {
  if (!isMinioThere()) return closeWithoutMinio();
  if (!isPostgresThere()) return closeWithoutPostgres();
  const plan: Plan =
    values.mib === undefined
      ? { streamCount: Number(values.streams), recordsPerStream: 2, recordBytes: 100 }
      : {
          streamCount: LARGE_STREAMS,
          recordsPerStream: Math.ceil((Number(values.mib) * MIB) / LARGE_STREAMS / LARGE_RECORD_BYTES),
          recordBytes: LARGE_RECORD_BYTES,
        };
  const verdicts = new SuiteVerdicts();
  const minio = await startMinio();
  // This test does not simulate power loss.
  const database = await startPostgres(null, ["fsync=off"]);
  const databaseMs = Number(values["database-ms"]);
  const wire = databaseMs > 0 ? await startLatencyProxy(database.port, databaseMs) : null;
  const metadata = database.url().replace(`:${database.port}/`, `:${wire?.port ?? database.port}/`);
  try {
    const { environment } = minio;
    const wal = minio.uri("/wal", `&maxUnflushedBytes=${BACKLOG_BYTES}`);
    const uploads = ["--wal", wal, "--wal-upload-threshold", String(UPLOAD_BYTES), "--wal-upload-interval-ms", "0"];
    const slots = slotsFor(plan.streamCount);
    // The balancer may still move a few streams. With proxy routing, any node can serve them.
    const flagsOf = (nodeId: number) => [...uploads, "--slots", String(slots.get(nodeId)), "--routing", "proxy"];
    const locations = { metadata, storage: minio.uri("/loss"), environment, flagsOf };
    await using cluster = await PostgresCluster.start(locations);
    const { late, rejected } = await loseOwner(cluster, plan);
    verdicts.judge("every acknowledged record is readable again within 10 s", late);
    if (!values.alone) verdicts.judge("another node accepts all appends during the failover", rejected);
    if (verdicts.failed > 0) console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
  } finally {
    wire?.close();
    await database.stop();
    await minio.stop();
  }
  return verdicts.close();
}

/** Places nearly all streams on the victim, and only the bystander's share on the other node. */
function slotsFor(streamCount: number): ReadonlyMap<number, number> {
  return new Map([
    [SUCCESSOR, 1],
    [OTHER, Math.max(1, Math.round((BYSTANDER_STREAMS * SLOTS_MAX) / streamCount))],
    [VICTIM, SLOTS_MAX],
  ]);
}

async function loseOwner(cluster: PostgresCluster, plan: Plan): Promise<Readonly<Record<"late" | "rejected", readonly string[]>>> {
  const { streamCount, recordsPerStream, recordBytes } = plan;
  const [victim, successor] = [cluster.node(VICTIM), cluster.node(SUCCESSOR)];
  // A GC hold pauses the balancer, which would otherwise fill the other node's share first and later move the bystander's streams.
  await successor.postAdmin("/admin/gc", { holdSeconds: 3600 });
  await forEachStream(streamCount, victim.ports.pico, (connection, stream) => write(connection, stream, plan));
  console.log(`written: ${streamCount} streams`);
  const bystander = values.alone ? null : await Bystander.start(cluster.node(OTHER).ports.pico);
  await successor.postAdmin("/admin/gc", { release: true });
  const restingMs = performance.now();
  // Read small streams whole, but only the last record of large ones, or the test would measure bandwidth.
  const from = recordBytes < LARGE_RECORD_BYTES ? 0 : recordsPerStream - 1;
  await forEachStream(streamCount, victim.ports.pico, (connection, stream) => readUntilThere(connection, stream, from, plan));
  const readersMs = performance.now() - restingMs;
  const restingTimes = bystander?.takeTimes() ?? [];
  const killedMs = performance.now();
  await victim.process.kill();
  const times: number[] = [];
  const responseTimes: number[] = [];
  let lastRejectionMs = 0;
  await forEachStream(streamCount, successor.ports.pico, async (connection, stream) => {
    const { rejectedMs, responseMs } = await readUntilThere(connection, stream, from, plan);
    responseTimes.push(responseMs);
    const isFirstRecovered = times.length === 0;
    if (rejectedMs !== null) lastRejectionMs = Math.max(lastRejectionMs, rejectedMs - killedMs);
    times.push(performance.now() - killedMs);
    // Give the successor slots, so that it keeps the recovered streams. The balancer moves nothing for a few seconds after a loss.
    if (isFirstRecovered) await successor.postAdmin(`/admin/nodes/${SUCCESSOR}`, { slots: SLOTS_MAX });
  });
  const lossTimes = bystander?.takeTimes() ?? [];
  await forEachStream(streamCount, successor.ports.pico, (connection, stream) => readUntilThere(connection, stream, 0, plan));
  const rejected = (await bystander?.stop()) ?? [];
  const mib = Math.round((streamCount * recordsPerStream * recordBytes) / MIB);
  console.log(`${streamCount} streams with ${mib} MiB: readable ${describeTimes(times)}, the first after ${Math.round(times[0] ?? 0)} ms`);
  const failures = lastRejectionMs === 0 ? "no read failed" : `the last read failed ${Math.round(lastRejectionMs)} ms after the kill`;
  console.log(`${failures}; successful reads took ${describeTimes(responseTimes)}`);
  console.log(`the same readers took ${Math.round(readersMs)} ms for all of them before the kill`);
  if (bystander !== null)
    console.log(
      `appends to another node took ${describeTimes(restingTimes)} before the kill, ${describeTimes(lossTimes)} until all was readable`,
    );
  for (const line of recoveryLines(successor.process.logTail())) console.log(line);
  const late = times.filter((ms, at) => ms - (readersMs * at) / streamCount > READABLE_MS_MAX).length;
  return { late: late === 0 ? [] : [`${late} of ${streamCount} streams became readable too late`], rejected: rejected.slice(0, 5) };
}

/** Runs `work` for each stream in order, over many connections to one node. */
async function forEachStream(
  count: number,
  port: number,
  work: (connection: HttpConnection, stream: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const workers = Array.from({ length: CONNECTIONS }, async () => {
    const connection = new HttpConnection(port);
    while (next < count) await work(connection, next++);
    connection.close();
  });
  await Promise.all(workers);
}

async function write(connection: HttpConnection, stream: number, plan: Plan): Promise<void> {
  const headers = { "content-type": "text/plain" };
  for (let record = 0; record < plan.recordsPerStream; record++) {
    const method = record === 0 ? "PUT" : "POST";
    const response = await connection.request({ method, path: `/s${stream}`, headers, body: recordText(stream, record, plan) });
    if (response?.status !== (record === 0 ? 201 : 200)) throw new Error(`${method} /s${stream}: ${response?.status} ${response?.body}`);
  }
}

/** Polls until the records starting at `from` are readable. Rejects if they are wrong. */
async function readUntilThere(connection: HttpConnection, stream: number, from: number, plan: Plan): Promise<Reading> {
  const path = `/s${stream}?format=raw&seq=${from}&bytes=${2 * plan.recordsPerStream * plan.recordBytes}`;
  const startedMs = performance.now();
  let rejectedMs: number | null = null;
  while (performance.now() - startedMs < READ_TIMEOUT_MS) {
    const sentMs = performance.now();
    const response = await connection.request({ method: "GET", path });
    if (response?.status === 200) {
      let expected = "";
      for (let record = from; record < plan.recordsPerStream; record++) expected += recordText(stream, record, plan);
      if (response.body.toString() === expected) return { rejectedMs, responseMs: performance.now() - sentMs };
      throw new Error(`/s${stream} from ${from} has ${response.body.length} bytes, but ${expected.length} were acknowledged`);
    }
    // The successor still sees the victim as the owner, or is recovering it.
    if (response !== null && response.status !== 503) throw new Error(`GET ${path}: ${response.status} ${response.body}`);
    rejectedMs = performance.now();
    await Bun.sleep(PAUSE_MS);
  }
  throw new Error(`/s${stream} was not readable for ${READ_TIMEOUT_MS} ms`);
}

function recordText(stream: number, record: number, { recordBytes }: Plan): string {
  return `${stream}.${record};`.padEnd(recordBytes, "x");
}

function recoveryLines(log: string): string[] {
  return log.split("\n").filter((line) => /fenced|recover/.test(line));
}
