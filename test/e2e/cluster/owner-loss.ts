/**
 * The loss of a node that owns much: `kill -9`, and from then on every stream of it is asked for, over another node, until its last
 * acknowledged record is there. The time is taken for each stream, and held to 10 s. Then all records are compared. A third node takes
 * appends to streams of its own all the while, and refuses none: how long they take is printed, before the kill and behind it.
 *
 *   bun test/e2e/cluster/owner-loss.ts [--streams N] [--mib N] [--database-ms N] [--alone]
 *
 * - `--streams`: so many streams with two small records each. @default 20000
 * - `--mib`: instead so many MiB of records that were not uploaded, in 500 streams.
 * - `--database-ms`: so long each answer of the database is under way. @default 0
 * - `--alone`: nobody appends meanwhile, which on a small machine takes much of the processors; the times are judged as they are.
 *
 * Next to nothing of it was uploaded before the kill, unless there are very many segments. To ask for so many streams takes time by itself: the same readers do it
 * before the kill, too, and what they took until then is no part of a stream's time when it is judged.
 */
import { parseArgs } from "node:util";
import { isMinioThere, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, startPostgres } from "../../../scripts/postgres.ts";
import { SLOTS_MAX } from "../../../src/lib/limits.ts";
import { startLatencyProxy } from "../../sql/postgres/wire.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { BYSTANDER_STREAMS, Bystander } from "./bystander.ts";
import { HttpConnection } from "./http-connection.ts";
import { PostgresCluster } from "./postgres-cluster.ts";
import type { TestNode } from "./test-node.ts";
import { describeTimes } from "./time-figures.ts";

const READABLE_MS_MAX = 10_000;
/** Recovers the victim: of the live nodes it has the lowest id. */
const HEIR = 1;
const OTHER = 2;
const VICTIM = 3;
/** With few the readers would spend the time that is measured in waiting for each other. */
const CONNECTIONS = 256;
const GIVE_UP_MS = 120_000;
/** Between two questions for one stream: the readers are not to be in the way of what they wait for. */
const PAUSE_MS = 100;
const MIB = 1024 * 1024;
const LARGE_STREAMS = 500;
const LARGE_RECORD_BYTES = 64 * 1024;
/** What may wait for its upload, of which a threshold is at most two fifths. */
const BACKLOG_BYTES = 1000 * MIB;
const UPLOAD_BYTES = 400 * MIB;

interface Plan {
  readonly streamCount: number;
  readonly recordsPerStream: number;
  readonly recordBytes: number;
}

interface Reading {
  /** Of the last refusal, by `performance.now()`; null: there was none. */
  readonly refusedMs: number | null;
  /** How long the request took that was answered. */
  readonly answerMs: number;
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
  // Nothing here cuts the power.
  const database = await startPostgres(null, ["fsync=off"]);
  const databaseMs = Number(values["database-ms"]);
  const wire = databaseMs > 0 ? await startLatencyProxy(database.port, databaseMs) : null;
  const metadata = database.url().replace(`:${database.port}/`, `:${wire?.port ?? database.port}/`);
  try {
    const { environment } = minio;
    const wal = minio.uri("/wal", `&maxUnflushedBytes=${BACKLOG_BYTES}`);
    const uploads = ["--wal", wal, "--wal-upload-threshold", String(UPLOAD_BYTES), "--wal-upload-interval-ms", "0"];
    const slots = slotsFor(plan.streamCount);
    // The balancer may move a few all the same, and whoever is asked answers.
    const flagsOf = (nodeId: number) => [...uploads, "--slots", String(slots.get(nodeId)), "--routing", "proxy"];
    const places = { metadata, storage: minio.uri("/loss"), environment, flagsOf };
    await using cluster = await PostgresCluster.start(places);
    const { late, refused } = await loseOwner(cluster, plan);
    verdicts.judge("every acknowledged record is readable again within 10 s", late);
    if (!values.alone) verdicts.judge("appends to another node are taken all the while", refused);
    if (verdicts.failed > 0) console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
  } finally {
    wire?.close();
    await database.stop();
    await minio.stop();
  }
  return verdicts.close();
}

/** Nearly all streams belong on the victim, and as many as the bystander has on the other node. */
function slotsFor(streamCount: number): ReadonlyMap<number, number> {
  return new Map([
    [HEIR, 1],
    [OTHER, Math.max(1, Math.round((BYSTANDER_STREAMS * SLOTS_MAX) / streamCount))],
    [VICTIM, SLOTS_MAX],
  ]);
}

async function loseOwner(cluster: PostgresCluster, plan: Plan): Promise<Readonly<Record<"late" | "refused", readonly string[]>>> {
  const { streamCount, recordsPerStream, recordBytes } = plan;
  const [victim, heir] = [cluster.node(VICTIM), cluster.node(HEIR)];
  // A hold stops the balancer, which would fill the other node's share before the bystander does, and then move some of its streams away.
  await order(heir, "/admin/gc", { holdSeconds: 3600 });
  await forEachStream(streamCount, victim.ports.pico, (connection, stream) => write(connection, stream, plan));
  console.log(`written: ${streamCount} streams`);
  const bystander = values.alone ? null : await Bystander.start(cluster.node(OTHER).ports.pico);
  await order(heir, "/admin/gc", { release: true });
  const restingMs = performance.now();
  // Of small streams all records; to carry all of large ones would measure the line.
  const from = recordBytes < LARGE_RECORD_BYTES ? 0 : recordsPerStream - 1;
  await forEachStream(streamCount, victim.ports.pico, (connection, stream) => readUntilThere(connection, stream, from, plan));
  const readersMs = performance.now() - restingMs;
  const restingTimes = bystander?.takeTimes() ?? [];
  const killedMs = performance.now();
  await victim.process.kill();
  const times: number[] = [];
  const answerTimes: number[] = [];
  let lastRefusalMs = 0;
  await forEachStream(streamCount, heir.ports.pico, async (connection, stream) => {
    const { refusedMs, answerMs } = await readUntilThere(connection, stream, from, plan);
    answerTimes.push(answerMs);
    const isFirstRecovered = refusedMs !== null && lastRefusalMs === 0;
    if (refusedMs !== null) lastRefusalMs = Math.max(lastRefusalMs, refusedMs - killedMs);
    times.push(performance.now() - killedMs);
    // It is to keep what it has taken over. For some seconds behind the loss nobody moves anything.
    if (isFirstRecovered) await order(heir, `/admin/nodes/${HEIR}`, { slots: SLOTS_MAX });
  });
  const lossTimes = bystander?.takeTimes() ?? [];
  await forEachStream(streamCount, heir.ports.pico, (connection, stream) => readUntilThere(connection, stream, 0, plan));
  const refused = (await bystander?.stop()) ?? [];
  const mib = Math.round((streamCount * recordsPerStream * recordBytes) / MIB);
  console.log(`${streamCount} streams with ${mib} MiB: readable ${describeTimes(times)}, the first after ${Math.round(times[0] ?? 0)} ms`);
  console.log(
    `no read was refused later than ${Math.round(lastRefusalMs)} ms after the kill; those that were answered took ${describeTimes(answerTimes)}`,
  );
  console.log(`the same readers took ${Math.round(readersMs)} ms for all of them before the kill`);
  if (bystander !== null)
    console.log(
      `appends to another node took ${describeTimes(restingTimes)} before the kill, ${describeTimes(lossTimes)} until all was readable`,
    );
  for (const line of recoveryLines(heir.process.lastWords())) console.log(line);
  const excusedMs = values.alone ? 0 : readersMs;
  const late = times.filter((ms, at) => ms - (excusedMs * at) / streamCount > READABLE_MS_MAX).length;
  return { late: late === 0 ? [] : [`${late} of ${streamCount} streams were readable later`], refused: refused.slice(0, 5) };
}

async function order({ ports }: TestNode, path: string, body: object): Promise<void> {
  const answer = await fetch(`http://127.0.0.1:${ports.admin}${path}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  if (!answer.ok) throw new Error(`POST ${path}: ${answer.status} ${await answer.text()}`);
}

/** Over many connections to one node, in the order of the streams. */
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
    const answer = await connection.request({ method, path: `/s${stream}`, headers, body: recordText(stream, record, plan) });
    if (answer?.status !== (record === 0 ? 201 : 200)) throw new Error(`${method} /s${stream}: ${answer?.status} ${answer?.body}`);
  }
}

/** Resolves once the records from this one on are read; rejects where they are others. */
async function readUntilThere(connection: HttpConnection, stream: number, from: number, plan: Plan): Promise<Reading> {
  const path = `/s${stream}?format=raw&seq=${from}&bytes=${2 * plan.recordsPerStream * plan.recordBytes}`;
  const startedMs = performance.now();
  let refusedMs: number | null = null;
  while (performance.now() - startedMs < GIVE_UP_MS) {
    const askedMs = performance.now();
    const answer = await connection.request({ method: "GET", path });
    if (answer?.status === 200) {
      let expected = "";
      for (let record = from; record < plan.recordsPerStream; record++) expected += recordText(stream, record, plan);
      if (answer.body.toString() === expected) return { refusedMs, answerMs: performance.now() - askedMs };
      throw new Error(`/s${stream} from ${from} has ${answer.body.length} bytes, acknowledged were ${expected.length}`);
    }
    // The victim is still its owner for the heir, or is being recovered.
    if (answer !== null && answer.status !== 503) throw new Error(`GET ${path}: ${answer.status} ${answer.body}`);
    refusedMs = performance.now();
    await Bun.sleep(PAUSE_MS);
  }
  throw new Error(`/s${stream} was not readable for ${GIVE_UP_MS} ms`);
}

function recordText(stream: number, record: number, { recordBytes }: Plan): string {
  return `${stream}.${record};`.padEnd(recordBytes, "x");
}

function recoveryLines(log: string): string[] {
  return log.split("\n").filter((line) => /fenced|recover/.test(line));
}
