/**
 * Appends 50,000 records a second to a stream with Parquet files, and to one without, and compares the two nodes.
 *
 *   bun bench/files/continuous.ts [--seconds 70] [--rate 50000] [--format parquet] [--columns] [--small-caches] [--source]
 *     [--merge-files 40] [--merge-file-records 60000]
 *
 * The nodes run one after the other, with their defaults. Records are JSON of 100 B with random content, sent in keyed batches of 100 on
 * a fixed schedule, so a slow response does not lower the load. A file is full after about 25 s. With `--small-caches`, a node's
 * other memory varies little, so that the export's shows. With `--columns`, records have ten fields in 230 B, and each is a
 * typed column. `--format iceberg` keeps a table. The last flush shows that the export has kept up.
 *
 * With `--merge-files`, the exporting node also has a second table with that many files of yesterday, and merges them under the load.
 * By default each holds five minutes at 200 records a second.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../../src/lib/units.ts";
import { fetchJson, LocalCluster } from "../lib/local-cluster.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { percentile } from "../lib/statistics.ts";
import { ourServer } from "../lib/subjects.ts";
import { appendBatch, encodeBatch, keyedRecord } from "../topics/requests.ts";

const NAME = "/orders";
const BATCH_RECORDS = 100;
/** More than a row group, so that repetition does not help the compression. */
const DISTINCT_BATCHES = 1000;
const WARM_UP_SECONDS = 3;
const SAMPLE_MS = 200;
const SMALL_CACHES = ["--wal-upload-threshold", "--wal-cache-size", "--block-cache-size"].flatMap((flag) => [flag, String(8 * MIB)]);

const COLUMNS =
  "id:string,customer:string,total:double,at:timestamp,paidAt:timestamp,user.id:long,user.country:string,quantity:long,gift:boolean,tags:json";

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "70" },
    rate: { type: "string", default: "50000" },
    format: { type: "string", default: "parquet" },
    columns: { type: "boolean", default: false },
    "small-caches": { type: "boolean", default: false },
    "merge-files": { type: "string", default: "0" },
    "merge-file-records": { type: "string", default: "60000" },
    source: { type: "boolean", default: false },
  },
});

const batches = Array.from({ length: DISTINCT_BATCHES }, () => encodeBatch(Array.from({ length: BATCH_RECORDS }, randomOrder)));
const rows = [
  [
    "files",
    "append p50, ms",
    "p99, ms",
    "CPU µs/record",
    "peak MiB",
    "files",
    "MiB written",
    "most records behind",
    "last flush, s",
    "merged",
  ],
];
const directory = makeTempDirectory();
try {
  if (Number(values["merge-files"]) > 0) await writeYesterday(join(directory, "data"));
  rows.push(await measure(null, []), await measure(values.format, ["--data-dir", join(directory, "data")]));
} finally {
  removeDirectory(directory);
}
console.log(renderTable(rows));

function randomOrder() {
  const customer = `c${Math.floor(Math.random() * 10_000)}`;
  const order = { id: crypto.randomUUID(), customer, total: Math.random() * 100 };
  return keyedRecord(customer, JSON.stringify(values.columns ? { ...order, ...randomDetails() } : order));
}

function randomDetails() {
  const number = Math.floor(Math.random() * 1e9);
  const paidAt = Date.UTC(2030, 0, 1) + number;
  const user = { id: number, country: ["de", "fr", "us"][number % 3] };
  return { at: new Date(paidAt).toISOString(), paidAt, user, quantity: number % 10, gift: number % 2 === 0, tags: [`t${number % 50}`] };
}

/** Leaves a table with the files of a finished day in the data directory. */
async function writeYesterday(dataDirectory: string): Promise<void> {
  const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: true, flags: [] });
  const { command, probe, endpoints } = await subject.prepare(dataDirectory);
  const shifted = command.toSpliced(1, 0, "--preload", join(import.meta.dir, "yesterday.ts"));
  const server = await ServerProcess.start({ command: shifted, probe }, `${dataDirectory}.log`);
  try {
    const [url, settingsUrl] = [`${endpoints.pico}/yesterday`, `${endpoints.pico}/_streams/yesterday`];
    await fetch(url, { method: "PUT", headers: { "content-type": "application/json" } });
    await fetchJson(settingsUrl, { method: "PATCH", body: JSON.stringify({ files: "iceberg", columns: values.columns ? COLUMNS : null }) });
    const fileBatches = Number(values["merge-file-records"]) / BATCH_RECORDS;
    for (let file = 0; file < Number(values["merge-files"]); file++) {
      await Promise.all(Array.from({ length: fileBatches }, (_, at) => appendBatch(url, batchAt(file * fileBatches + at))));
      await fetchJson(`${settingsUrl}?flush`, { method: "POST" });
    }
  } finally {
    await server.stop();
  }
}

function batchAt(index: number): Uint8Array {
  return batches[index % DISTINCT_BATCHES] ?? new Uint8Array(0);
}

async function measure(format: string | null, flags: readonly string[]): Promise<string[]> {
  await using cluster = await LocalCluster.start({
    nodeCount: 1,
    fromSource: values.source,
    flags: [...flags, ...(values["small-caches"] ? SMALL_CACHES : [])],
  });
  const { pico, admin, server } = cluster.first;
  await fetch(pico + NAME, { method: "PUT", headers: { "content-type": "application/json" } });
  await fetchJson(`${pico}/_streams${NAME}`, {
    method: "PATCH",
    body: JSON.stringify({ files: format, columns: values.columns ? COLUMNS : null }),
  });
  await appendOnSchedule(pico + NAME, WARM_UP_SECONDS);
  const cpuBefore = server.cpuSeconds();
  let [peakBytes, lagRecords] = [0, 0];
  const timers = [
    setInterval(() => (peakBytes = Math.max(peakBytes, server.residentBytes())), SAMPLE_MS),
    setInterval(async () => (lagRecords = Math.max((await NodeMetrics.read(admin)).value("pico_export_lag_records"), lagRecords)), 1000),
  ];
  const latenciesMs = await appendOnSchedule(pico + NAME, Number(values.seconds)).finally(() => timers.forEach(clearInterval));
  const cpuMicroseconds = ((server.cpuSeconds() - cpuBefore) * 1e6) / (latenciesMs.length * BATCH_RECORDS);
  const endMs = performance.now();
  if (format !== null) await fetchJson(`${pico}/_streams${NAME}?flush`, { method: "POST" });
  const flushSeconds = (performance.now() - endMs) / 1000;
  const metrics = await NodeMetrics.read(admin);
  return [
    format ?? "none",
    ...[percentile(latenciesMs, 0.5), percentile(latenciesMs, 0.99), cpuMicroseconds].map((value) => value.toFixed(1)),
    ...[peakBytes / MIB, metrics.value("pico_exported_files_total"), metrics.value("pico_exported_file_bytes_total") / MIB, lagRecords].map(
      (value) => value.toFixed(0),
    ),
    flushSeconds.toFixed(1),
    String(metrics.value("pico_table_merged_files_total")),
  ];
}

/** Returns the time from sending each batch to its acknowledgement. */
async function appendOnSchedule(url: string, seconds: number): Promise<number[]> {
  const batchesPerMs = Number(values.rate) / BATCH_RECORDS / 1000;
  const startMs = performance.now();
  const latencies: Promise<number>[] = [];
  while (latencies.length < seconds * 1000 * batchesPerMs) {
    const sentMs = performance.now();
    if (latencies.length > (sentMs - startMs) * batchesPerMs) await Bun.sleep(1);
    else latencies.push(appendBatch(url, batchAt(latencies.length)).then(() => performance.now() - sentMs));
  }
  return Promise.all(latencies);
}
