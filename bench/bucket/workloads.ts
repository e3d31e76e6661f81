/** The loads of the bucket benchmark. Each returns its figures by name. */
import { createTopic } from "../kafka/brokers.ts";
import { consume, type JsonLoad, produceJson } from "../kafka/tools.ts";
import { median, percentile } from "../lib/statistics.ts";
import { type BucketNode, TOPIC } from "./bucket-node.ts";

export type Figures = Record<string, number>;
export type Producer = Pick<JsonLoad, "eventsFile" | "codec">;

const MIB = 2 ** 20;
export const MONTH_SECONDS = 30 * 86_400;
/** The list prices of S3 Standard in us-east-1. */
export const USD_PER_PUT = 5e-6;
export const USD_PER_GET = 0.4e-6;
const USD_PER_GIB_MONTH = 0.023;
const RETENTION_SECONDS = 7 * 86_400;
const WARM_UP_SECONDS = 8;
const EVENTS_PER_REQUEST = 100;
const HTTP_CONNECTIONS = 12;
const PROBE_PAUSE_MS = 10;
const PROBE_PERIOD_MS = 500;
const JSON_TYPE = { "content-type": "application/json" };

const RECEIVED = "pico_kafka_received_bytes_total";
const STORED = "pico_object_bytes";
const MERGED = "pico_compaction_read_bytes_total";
const MERGING_SECONDS = "pico_compaction_seconds_total";

/** A producer at a fixed rate. Requests are counted over the last `seconds` of its run, less one second at each end. */
export async function steady(node: BucketNode, producer: Producer, rate: number, seconds: number): Promise<Figures> {
  const lonePutMs = median(await node.bucket.measurePuts(41));
  const sample = async () => ({ atMs: performance.now(), cpuSeconds: node.server.cpuSeconds(), ...(await node.bucket.counts()) });
  const samples = [await sample()];
  const timer = setInterval(async () => samples.push(await sample()), 1000);
  const load = { ...producer, topic: TOPIC, rate, records: rate * seconds, warmUpRecords: rate * WARM_UP_SECONDS };
  const sent = await produceJson(node.kafkaPort, load).finally(() => clearInterval(timer));
  const [first, last] = [samples.at(-seconds), samples.at(-2)];
  if (first === undefined || last === undefined) throw new Error("the producer ended too early");
  const perSecond = (name: keyof typeof first) => (1000 * (last[name] - first[name])) / (last.atMs - first.atMs);
  const sentBytes = (await node.metrics()).value(RECEIVED);
  await node.restart();
  const storedBytes = (await node.metrics()).value(STORED);
  const retainedGib = ((storedBytes / sent.records) * rate * RETENTION_SECONDS) / 2 ** 30;
  return {
    "records/s": sent.recordsPerSec,
    "WAL PUTs/s": perSecond("walPuts"),
    "p50 ms": sent.p50Ms,
    "p50 per lone PUT": sent.p50Ms / lonePutMs,
    "p99 ms": sent.p99Ms,
    "server CPU %": 100 * perSecond("cpuSeconds"),
    "bytes stored per byte sent": storedBytes / sentBytes,
    "USD/month, requests": MONTH_SECONDS * (perSecond("puts") * USD_PER_PUT + perSecond("gets") * USD_PER_GET),
    "USD/month, a week of storage": retainedGib * USD_PER_GIB_MONTH,
  };
}

/** A producer at full speed, the merging that follows, and then a consumer that reads everything from a restarted node. */
export async function flood(node: BucketNode, producer: Producer, records: number): Promise<Figures> {
  const usualMs = await probeAppends(node, Bun.sleep(10_000));
  const before = await node.bucket.counts();
  const warmUpRecords = Math.round(records / 5);
  const sent = await produceJson(node.kafkaPort, { ...producer, topic: TOPIC, rate: -1, records: records - warmUpRecords, warmUpRecords });
  const [produced, after, producingCpuSeconds] = [await node.metrics(), await node.bucket.counts(), node.server.cpuSeconds()];
  const sentBytes = produced.value(RECEIVED);
  await node.restart();
  await node.awaitMerging();
  const settled = await node.bucket.counts();
  const storedBytes = (await node.metrics()).value(STORED);

  await node.restart();
  const [cold, startCpuSeconds] = [await node.bucket.counts(), node.server.cpuSeconds()];
  const consuming = consume(node.kafkaPort, TOPIC, records);
  const [busyMs, consumed] = await Promise.all([probeAppends(node, consuming), consuming]);
  return {
    "produced records/s": sent.recordsPerSec,
    "server CPU µs per produced record": (1e6 * producingCpuSeconds) / records,
    "PUTs per Produce request": (after.puts - before.puts) / produced.value('pico_kafka_requests_total{api="Produce"}'),
    "bytes stored per byte sent": storedBytes / sentBytes,
    "bytes written per byte sent": (settled.writtenBytes - before.writtenBytes) / sentBytes,
    "bytes fetched per byte sent": (await node.metrics()).value("pico_kafka_sent_bytes_total") / sentBytes,
    "consumed records/s, cold": consumed.recordsPerSec,
    "server CPU µs per consumed record": (1e6 * (node.server.cpuSeconds() - startCpuSeconds)) / records,
    "GETs per million records": (1e6 * ((await node.bucket.counts()).gets - cold.gets)) / records,
    "append p99 ms, idle": percentile(usualMs, 0.99),
    "append p99 ms, beside the consumer": percentile(busyMs, 0.99),
    "peak MiB": node.peakBytes / MIB,
  };
}

/**
 * A producer at full speed on a topic whose partitions may be too many to get dedicated objects at the upload. Compares the rate of merging
 * with the producer's, and a lone writer's latency during a merge with its latency otherwise, under the same load.
 */
export async function merging(node: BucketNode, producer: Producer, records: number, partitions: number): Promise<Figures> {
  const topic = "wide";
  await createTopic({ id: "pico", port: node.kafkaPort }, topic, partitions);
  const before = await node.bucket.counts();
  const producing = produceJson(node.kafkaPort, { ...producer, topic, rate: -1, records: records - 1, warmUpRecords: 1 });
  const [probes, sent] = await Promise.all([probeDuringMerges(node, producing), producing]);
  await node.awaitMerging();
  const metrics = await node.metrics();
  await node.restart();
  await node.awaitMerging();
  const [settled, after] = [await node.metrics(), await node.bucket.counts()];
  const sentBytes = metrics.value(RECEIVED);
  const sentRate = (sentBytes / records) * sent.recordsPerSec;
  const mergingSeconds = metrics.value(MERGING_SECONDS);
  return {
    "sent MiB/s": sentRate / MIB,
    "merged per byte sent": metrics.value(MERGED) / sentBytes,
    "merged MiB/s": mergingSeconds === 0 ? 0 : metrics.value(MERGED) / mergingSeconds / MIB,
    "seconds of merging per second of load": mergingSeconds / (sentBytes / sentRate),
    "bytes written per byte sent": (after.writtenBytes - before.writtenBytes) / sentBytes,
    "PUTs per GiB sent, without the WAL": (after.puts - after.walPuts - before.puts + before.walPuts) / (sentBytes / 2 ** 30),
    "live objects per GiB sent": settled.value('pico_objects{state="live"}') / (sentBytes / 2 ** 30),
    ...probes,
    "peak MiB": node.peakBytes / MIB,
  };
}

/** Connections that each append JSON arrays to a stream of their own. */
export async function appendOverHttp(node: BucketNode, events: readonly string[], records: number): Promise<Figures> {
  let [sentRecords, sentBytes] = [0, 0];
  const append = async (url: string) => {
    await send(url, "PUT");
    while (sentRecords < records) {
      const from = sentRecords % (events.length - EVENTS_PER_REQUEST);
      const body = `[${events.slice(from, from + EVENTS_PER_REQUEST).join(",")}]`;
      sentRecords += EVENTS_PER_REQUEST;
      sentBytes += body.length;
      await send(url, "POST", body);
    }
  };
  const startedMs = performance.now();
  await Promise.all(Array.from({ length: HTTP_CONNECTIONS }, (_, at) => append(`${node.url}/events-${at}`)));
  const seconds = (performance.now() - startedMs) / 1000;
  const { walPuts } = await node.bucket.counts();
  await node.restart();
  await node.awaitMerging();
  return {
    "records/s": sentRecords / seconds,
    "WAL PUTs/s": walPuts / seconds,
    "bytes stored per byte sent": (await node.metrics()).value(STORED) / sentBytes,
    "peak MiB": node.peakBytes / MIB,
  };
}

/** Probes in short periods until `work` has ended. A period counts as merging if the node read a MiB of inputs in it. */
async function probeDuringMerges(node: BucketNode, work: Promise<unknown>): Promise<Figures> {
  const [usualMs, mergingMs]: [number[], number[]] = [[], []];
  let before = await node.metrics();
  while (Bun.peek.status(work) === "pending") {
    const latenciesMs = await probeAppends(node, Bun.sleep(PROBE_PERIOD_MS));
    const after = await node.metrics();
    // The producer's JVM takes a while to start.
    if (before.value(RECEIVED) > MIB) (after.value(MERGED) - before.value(MERGED) > MIB ? mergingMs : usualMs).push(...latenciesMs);
    before = after;
  }
  return {
    "append p99 ms, beside the producer": percentile(usualMs, 0.99),
    ...(mergingMs.length === 0 ? {} : { "append p99 ms, beside the producer and a merge": percentile(mergingMs, 0.99) }),
  };
}

/** Returns the latencies of a lone writer until `work` has ended. */
async function probeAppends(node: BucketNode, work: Promise<unknown>): Promise<number[]> {
  const url = `${node.url}/probe`;
  await send(url, "PUT");
  const latenciesMs: number[] = [];
  while (Bun.peek.status(work) === "pending") {
    const startedMs = performance.now();
    await send(url, "POST", "1");
    latenciesMs.push(performance.now() - startedMs);
    await Bun.sleep(PROBE_PAUSE_MS);
  }
  return latenciesMs;
}

async function send(url: string, method: string, body = ""): Promise<void> {
  const response = await fetch(url, { method, headers: JSON_TYPE, body });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url} returned ${response.status}: ${text}`);
}
