/**
 * Erases one rare key, and then 1,000 keys, from a topic on a node in a control group with a memory limit, while a writer appends. It counts
 * the store's requests and bytes. It needs root, and exits with 1 unless exactly the erased records are missing afterwards.
 *
 *   bun bench/erase.ts [--records 2000000] [--mib 512] [--only disk,bucket] [EXECUTABLE]
 *
 * The topic has four partitions, and 10,000 devices report in turn, with 330 random bytes that do not compress. The rare key has 20 adjacent
 * records. The writer appends one record ten times a second. The counts include its uploads, but not its writes to the WAL.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../src/client/index.ts";
import type { NewRecord } from "../src/engine/records/record.ts";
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

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    records: { type: "string", default: "2000000" },
    mib: { type: "string", default: "512" },
    only: { type: "string", default: "disk,bucket" },
  },
});
const [executable = join(import.meta.dir, "../dist/pico")] = positionals;
const batchCount = Math.ceil(Number(values.records) / BATCH_RECORDS);
const manyKeys = Array.from({ length: 1000 }, (_, at) => `device-${at * 10}`);

function recordOf(key: string): NewRecord {
  return { key: Buffer.from(key), headers: [], body: crypto.getRandomValues(new Uint8Array(BODY_BYTES)) };
}

class ErasureRun {
  readonly #topic;
  #storedCount = 0;

  constructor(
    private readonly site: Site,
    private readonly node: SiteNode,
    private readonly bucket: CloudBucket | null,
  ) {
    this.#topic = new PicoClient({ url: node.url }).topic(NAME);
  }

  /** Returns the size of the records. */
  async fill(): Promise<number> {
    await this.site.run("ample", ["create", NAME, "--partitions", "4", "--endpoint", this.node.url]);
    for (let batch = 0; batch < batchCount; batch++) {
      const keys = Array.from({ length: BATCH_RECORDS }, (_, at) => `device-${(batch * BATCH_RECORDS + at) % DEVICE_COUNT}`);
      if (batch === batchCount >> 1) keys.push(...new Array(RARE_RECORDS).fill(RARE_KEY));
      await this.#append(keys);
    }
    // An erasure that finds nothing uploads the rest of the WAL.
    await this.#topic.erase(["absent"]);
    for (let before = -1; before !== (await this.#mergedBytes()); await Bun.sleep(QUIET_MS)) before = await this.#mergedBytes();
    return this.#storedCount * BODY_BYTES;
  }

  async measure(keys: readonly string[], topicBytes: number): Promise<string[]> {
    const before = await this.#storeCounts();
    const startedMs = performance.now();
    const seconds = (): string => ((performance.now() - startedMs) / 1000).toFixed(0);
    const writing = new AbortController();
    const latencies = this.#appendUntil(writing.signal);
    const { recordCount } = await this.#topic.erase(keys, { until: "unreadable" });
    const unreadableSeconds = seconds();
    while ((await this.#topic.erasureStatus())?.milestone !== "gone") await Bun.sleep(POLL_MS);
    const goneSeconds = seconds();
    writing.abort();
    const latenciesMs = await latencies;
    const { reads, creates, others, readBytes, createdBytes } = storeCountsBetween(before, await this.#storeCounts());
    this.#storedCount -= recordCount;
    return [
      ...[keys.length, recordCount, reads, creates, others].map(String),
      ...[readBytes / MIB, createdBytes / MIB].map((value) => value.toFixed(0)),
      ((100 * createdBytes) / topicBytes).toFixed(1),
      unreadableSeconds,
      goneSeconds,
      ...[percentile(latenciesMs, 0.5), Math.max(...latenciesMs), this.site.peakBytes / MIB].map((value) => value.toFixed(0)),
    ];
  }

  async check(erasedKeys: ReadonlySet<string>): Promise<void> {
    let count = 0;
    for await (const { key } of this.#topic.records({ live: "off" })) {
      const text = Buffer.from(key ?? []).toString();
      if (erasedKeys.has(text)) throw new Error(`a record of ${text} is left`);
      count += 1;
    }
    if (count !== this.#storedCount) throw new Error(`${count} records are left instead of ${this.#storedCount}`);
  }

  async #append(keys: readonly string[]): Promise<void> {
    await appendBatch(this.node.url + NAME, encodeBatch(keys.map(recordOf)));
    this.#storedCount += keys.length;
  }

  async #appendUntil(signal: AbortSignal): Promise<number[]> {
    const latenciesMs: number[] = [];
    while (!signal.aborted) {
      const sentMs = performance.now();
      await this.#append(["writer"]);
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
const columns = ["store", "keys", "records", "reads", "writes", "other requests", "read MiB", "written MiB", "% of the topic"];
const rows = [[...columns, "unreadable, s", "gone, s", "append p50, ms", "slowest, ms", "peak MiB"]];
for (const store of values.only.split(",")) {
  await using bucket = store === "bucket" ? await CloudBucket.start() : null;
  const site = new Site({ executable, setup: "files", limitBytes: Number(values.mib) * MIB, minio: null, postgres: null });
  try {
    const run = new ErasureRun(site, await site.startNode("limited", bucket === null ? [] : ["--storage", bucket.uri]), bucket);
    const topicBytes = await run.fill();
    for (const keys of [[RARE_KEY], manyKeys]) rows.push([store, ...(await run.measure(keys, topicBytes))]);
    await run.check(new Set([RARE_KEY, ...manyKeys]));
  } finally {
    await site.close();
  }
}
for (const line of describeMachine("fetch")) console.log(line);
console.log(renderTable(rows));
