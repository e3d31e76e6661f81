/**
 * Erases one rare key, and then 1,000 keys, from a topic on a node in a control group with a memory limit, while a writer appends. It counts
 * the store's requests and bytes. It needs root, and exits with 1 unless exactly the erased records are missing afterwards.
 *
 *   bun bench/erase.ts [--records 2000000] [--mib 512] [--only disk,bucket] [EXECUTABLE]
 *   bun bench/erase.ts --sleepers 200000 [--mib 512] [--only disk,bucket] [EXECUTABLE]
 *
 * The topic has four partitions, and 10,000 devices report in turn, with 330 random bytes that do not compress. The rare key has 20 adjacent
 * records. The writer appends one record ten times a second. The counts include its uploads, but not its writes to the WAL.
 *
 * With `--sleepers`, it erases from the source of a queue instead, whose jobs each have a key, store a step of 330 random bytes, and then
 * wait for a signal. It erases one of them, another one, and then 100 that are spread evenly. The writer sends plain jobs.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type QueueMessage } from "../src/client/index.ts";
import type { NewRecord } from "../src/engine/records/record.ts";
import { mapConcurrently } from "../src/lib/async/map-concurrently.ts";
import { MIB } from "../src/lib/units.ts";
import { CloudBucket } from "./bucket/cloud-bucket.ts";
import { describeMachine } from "./lib/machine.ts";
import { NodeMetrics, type StoreCounts, storeCountsBetween } from "./lib/node-metrics.ts";
import { renderTable } from "./lib/report.ts";
import { percentile } from "./lib/statistics.ts";
import { Site, type SiteNode } from "./memory-limit/site.ts";
import { appendBatch, encodeBatch } from "./topics/requests.ts";

const NAME = "/telemetry";
const DEVICE_COUNT = 10_000;
const BATCH_RECORDS = 2000;
const BODY_BYTES = 330;
const RARE_KEY = "rare";
const RARE_RECORDS = 20;
const APPEND_INTERVAL_MS = 100;
const POLL_MS = 100;
/** Merging has settled once it has read and written nothing for this long. */
const QUIET_MS = 5000;
const QUEUE = "orders";
const WORKER_SLOTS = 1000;
const SPREAD_SLEEPERS = 100;
const CHECKED_SLEEPERS = 1000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    records: { type: "string", default: "2000000" },
    mib: { type: "string", default: "512" },
    sleepers: { type: "string" },
    only: { type: "string", default: "disk,bucket" },
  },
});
const [executable = join(import.meta.dir, "../dist/pico")] = positionals;
const batchCount = Math.ceil(Number(values.records) / BATCH_RECORDS);
const manyKeys = Array.from({ length: 1000 }, (_, at) => `device-${at * 10}`);

function recordOf(key: string): NewRecord {
  return { key: Buffer.from(key), headers: [], body: crypto.getRandomValues(new Uint8Array(BODY_BYTES)) };
}

/** What is stored, and erased. */
interface Workload {
  readonly scope: Pick<ReturnType<PicoClient["stream"]>, "erase" | "erasureStatus">;
  /** The keys of each erasure. */
  readonly erasures: readonly (readonly string[])[];
  /** Returns the size of what it has stored. */
  fill(): Promise<number>;
  appendOne(): Promise<unknown>;
  /** Throws unless exactly what was erased is missing. */
  check(): Promise<void>;
}

class Telemetry implements Workload {
  readonly scope;
  readonly erasures = [[RARE_KEY], manyKeys];
  readonly #erasedKeys = new Set(this.erasures.flat());
  #keptCount = 0;

  constructor(
    private readonly site: Site,
    private readonly node: SiteNode,
  ) {
    this.scope = new PicoClient({ url: node.url }).topic(NAME);
  }

  async fill(): Promise<number> {
    await this.site.run("ample", ["create", NAME, "--partitions", "4", "--endpoint", this.node.url]);
    for (let batch = 0; batch < batchCount; batch++) {
      const keys = Array.from({ length: BATCH_RECORDS }, (_, at) => `device-${(batch * BATCH_RECORDS + at) % DEVICE_COUNT}`);
      if (batch === batchCount >> 1) keys.push(...new Array(RARE_RECORDS).fill(RARE_KEY));
      await this.#append(keys);
    }
    // An erasure that finds nothing uploads the rest of the WAL.
    await this.scope.erase(["absent"]);
    return (batchCount * BATCH_RECORDS + RARE_RECORDS) * BODY_BYTES;
  }

  appendOne(): Promise<void> {
    return this.#append(["writer"]);
  }

  async check(): Promise<void> {
    let count = 0;
    for await (const { key } of this.scope.records({ live: "off" })) {
      const text = Buffer.from(key ?? []).toString();
      if (this.#erasedKeys.has(text)) throw new Error(`a record of ${text} is left`);
      count += 1;
    }
    if (count !== this.#keptCount) throw new Error(`${count} records are left instead of ${this.#keptCount}`);
  }

  async #append(keys: readonly string[]): Promise<void> {
    await appendBatch(this.node.url + NAME, encodeBatch(keys.map(recordOf)));
    this.#keptCount += keys.filter((key) => !this.#erasedKeys.has(key)).length;
  }
}

class Sleepers implements Workload {
  readonly scope;
  readonly erasures;
  readonly #queue;
  /** The reference of each sleeper, by its key. */
  readonly #refs = new Map<string, string>();

  constructor(
    node: SiteNode,
    private readonly count: number,
  ) {
    const client = new PicoClient({ url: node.url });
    this.#queue = client.queue(QUEUE);
    this.scope = client.stream(`/${QUEUE}`);
    const keyAt = (share: number): string => `customer-${Math.floor(share * count)}`;
    const spread = Array.from({ length: SPREAD_SLEEPERS }, (_, at) => keyAt(at / SPREAD_SLEEPERS));
    this.erasures = [[keyAt(1 / 3)], [keyAt(2 / 3)], spread];
  }

  async fill(): Promise<number> {
    await this.#queue.create();
    const stopping = new AbortController();
    const handle = async (job: QueueMessage): Promise<void> => {
      await job.step("address", () => randomBytes(BODY_BYTES).toString("base64"));
      await job.waitFor("go", Number.POSITIVE_INFINITY);
    };
    const working = this.#queue.work(handle, { concurrency: WORKER_SLOTS, sleepAfterMs: 0, signal: stopping.signal });
    await Promise.all([working, this.#sendAll().finally(() => stopping.abort())]);
    return this.count * BODY_BYTES;
  }

  async #sendAll(): Promise<void> {
    const keys = Array.from({ length: this.count }, (_, at) => `customer-${at}`);
    await mapConcurrently(keys, BATCH_RECORDS, async (key) => this.#refs.set(key, await this.#queue.send("order", { key })));
    while ((await this.#queue.describe()).delayed < this.count) await Bun.sleep(10 * POLL_MS);
  }

  appendOne(): Promise<string> {
    return this.#queue.send("plain");
  }

  /** Checks the erased sleepers, their neighbours, and a sample of the others. */
  async check(): Promise<void> {
    const erasedKeys = new Set(this.erasures.flat());
    const interval = Math.ceil(this.count / CHECKED_SLEEPERS);
    for (const [at, [key, ref]] of [...this.#refs].entries()) {
      if (at % interval !== 0 && !erasedKeys.has(key) && !erasedKeys.has(`customer-${at - 1}`)) continue;
      const hasSteps = (await this.#queue.job(ref).steps()).length > 0;
      if (hasSteps === erasedKeys.has(key)) throw new Error(`the steps of ${key} are ${hasSteps ? "left" : "missing"}`);
    }
  }
}

class ErasureRun {
  constructor(
    private readonly site: Site,
    private readonly node: SiteNode,
    private readonly bucket: CloudBucket | null,
    private readonly workload: Workload,
  ) {}

  async awaitQuiet(): Promise<void> {
    for (let before = -1; before !== (await this.#mergedBytes()); await Bun.sleep(QUIET_MS)) before = await this.#mergedBytes();
  }

  async measure(keys: readonly string[], storedBytes: number): Promise<string[]> {
    const before = await this.#storeCounts();
    const startedMs = performance.now();
    const seconds = (): string => ((performance.now() - startedMs) / 1000).toFixed(0);
    const writing = new AbortController();
    const latencies = this.#appendUntil(writing.signal);
    const { recordCount } = await this.workload.scope.erase(keys, { until: "unreadable" });
    const unreadableSeconds = seconds();
    while ((await this.workload.scope.erasureStatus())?.milestone !== "gone") await Bun.sleep(POLL_MS);
    const goneSeconds = seconds();
    writing.abort();
    const latenciesMs = await latencies;
    const { reads, creates, others, readBytes, createdBytes } = storeCountsBetween(before, await this.#storeCounts());
    return [
      ...[keys.length, recordCount, reads, creates, others].map(String),
      ...[readBytes / MIB, createdBytes / MIB].map((value) => value.toFixed(0)),
      ((100 * createdBytes) / storedBytes).toFixed(1),
      unreadableSeconds,
      goneSeconds,
      ...[percentile(latenciesMs, 0.5), Math.max(...latenciesMs), this.site.peakBytes / MIB].map((value) => value.toFixed(0)),
    ];
  }

  async #appendUntil(signal: AbortSignal): Promise<number[]> {
    const latenciesMs: number[] = [];
    while (!signal.aborted) {
      const sentMs = performance.now();
      await this.workload.appendOne();
      latenciesMs.push(performance.now() - sentMs);
      await Bun.sleep(APPEND_INTERVAL_MS);
    }
    return latenciesMs;
  }

  async #mergedBytes(): Promise<number> {
    return (await NodeMetrics.read(this.node.adminUrl)).value("pico_compaction_read_bytes_total");
  }

  async #storeCounts(): Promise<StoreCounts> {
    const counts = (await NodeMetrics.read(this.node.adminUrl)).store();
    return { ...counts, creates: counts.creates - ((await this.bucket?.counts())?.walPuts ?? 0) };
  }
}

Object.assign(process.env, CloudBucket.environment);
const shareColumn = values.sleepers === undefined ? "% of the topic" : "% of the steps";
const columns = ["store", "keys", "records", "reads", "writes", "other requests", "read MiB", "written MiB", shareColumn];
const rows = [[...columns, "unreadable, s", "gone, s", "append p50, ms", "slowest, ms", "peak MiB"]];
for (const store of values.only.split(",")) {
  await using bucket = store === "bucket" ? await CloudBucket.start() : null;
  const site = new Site({ executable, setup: "files", limitBytes: Number(values.mib) * MIB, minio: null, postgres: null });
  try {
    const node = await site.startNode("limited", bucket === null ? [] : ["--storage", bucket.uri]);
    const workload = values.sleepers === undefined ? new Telemetry(site, node) : new Sleepers(node, Number(values.sleepers));
    const run = new ErasureRun(site, node, bucket, workload);
    const storedBytes = await workload.fill();
    await run.awaitQuiet();
    for (const keys of workload.erasures) rows.push([store, ...(await run.measure(keys, storedBytes))]);
    await workload.check();
  } finally {
    await site.close();
  }
}
for (const line of describeMachine("fetch")) console.log(line);
console.log(renderTable(rows));
