/**
 * Three nodes in three zones on the stand-in for a cloud bucket, with the WAL in Postgres and in the bucket: billed requests, latency,
 * bytes across zones, and jobs per second. Postgres has a synchronous standby on this machine. Takes about three minutes, and needs Java.
 *
 *   bun bench/cluster/run.ts [--wal meta,bucket] [--rates 1000,50000] [--seconds N] [--linger-ms 5] [--no-zones] [--from-source]
 */
import { parseArgs } from "node:util";
import { freePort } from "../../scripts/free-port.ts";
import { PicoClient } from "../../src/client/index.ts";
import { MIB } from "../../src/lib/units.ts";
import { startReplicatedPostgres } from "../../test/e2e/cluster/wal-meta/replicated-postgres.ts";
import { CloudBucket } from "../bucket/cloud-bucket.ts";
import { type Figures, MONTH_SECONDS, USD_PER_GET, USD_PER_PUT } from "../bucket/workloads.ts";
import { createTopic } from "../kafka/brokers.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { renderTable } from "../lib/report.ts";
import { jobOf } from "../queues/systems.ts";
import { runZoneLoad } from "./zone-load.ts";

const { values } = parseArgs({
  options: {
    wal: { type: "string", default: "meta,bucket" },
    rates: { type: "string", default: "1000,50000" },
    seconds: { type: "string" },
    "linger-ms": { type: "string" },
    "no-zones": { type: "boolean", default: false },
    "from-source": { type: "boolean", default: false },
  },
});
const JOB_COUNT = 10_000;
const JOB_MS = 10_000;

interface Setup {
  readonly bucket: CloudBucket;
  readonly cluster: LocalCluster;
  readonly port: number;
}

async function measureRecords({ bucket, cluster, port }: Setup, rate: number, seconds: number): Promise<Figures> {
  const topic = `clicks-${rate}`;
  await createTopic({ id: "pico", port }, topic, 12);
  const sample = async () => {
    const counts = await bucket.counts();
    const metrics = await Promise.all(cluster.nodes.map(({ admin }) => NodeMetrics.read(admin)));
    const sum = (name: string): number => metrics.reduce((total, node) => total + node.value(name), 0);
    return {
      ...counts,
      walWrites: sum("pico_wal_segments_total"),
      walSeconds: sum("pico_wal_flush_duration_seconds_sum"),
      walBytes: sum("pico_wal_written_bytes_total"),
    };
  };
  let before = await sample();
  const onMeasuring = async (): Promise<void> => {
    before = await sample();
  };
  const { records, p50Ms, p99Ms, produced, consumed } = await runZoneLoad({
    port,
    topic,
    rate,
    seconds,
    lingerMs: values["linger-ms"],
    onMeasuring,
  });
  const after = await sample();
  const perSecond = (name: keyof typeof after): number => (after[name] - before[name]) / seconds;
  return {
    "records/s": records / seconds,
    "billed requests/s": perSecond("puts") + perSecond("gets"),
    "USD/month": MONTH_SECONDS * (perSecond("puts") * USD_PER_PUT + perSecond("gets") * USD_PER_GET),
    "p50 ms": p50Ms,
    "p99 ms": p99Ms,
    "WAL writes/s": perSecond("walWrites"),
    "mean WAL write ms": (1000 * perSecond("walSeconds")) / perSecond("walWrites"),
    "WAL MiB/s": perSecond("walBytes") / MIB,
    "% produced across zones": (100 * produced[1]) / (produced[0] + produced[1]),
    "% consumed across zones": (100 * consumed[1]) / (consumed[0] + consumed[1]),
  };
}

/** Returns the jobs per second of a worker with one slot, whose jobs do nothing. */
async function measureJobs({ first }: LocalCluster): Promise<number> {
  const queue = new PicoClient({ url: first.pico }).queue("jobs");
  await queue.create();
  await Promise.all(Array.from({ length: JOB_COUNT }, (_, id) => queue.send(jobOf(id))));
  const timesMs: number[] = [];
  await queue.work(() => void timesMs.push(performance.now()), { concurrency: 1, signal: AbortSignal.timeout(JOB_MS) });
  return (1000 * (timesMs.length - 1)) / ((timesMs.at(-1) ?? 0) - (timesMs[0] ?? 0));
}

Object.assign(process.env, CloudBucket.environment);
for (const wal of values.wal.split(",")) {
  await using postgres = await startReplicatedPostgres();
  await using bucket = await CloudBucket.start();
  const port = await freePort();
  const flagsOf = (nodeId: number): string[] => [
    ...["--meta-url", postgres.url, "--storage", bucket.uri, "--kafka-listen", `127.0.0.1:${nodeId === 1 ? port : 0}`],
    ...(wal === "bucket" ? [] : ["--wal", wal]),
    ...(values["no-zones"] ? [] : ["--zone", `zone-${nodeId}`]),
  ];
  await using cluster = await LocalCluster.start({ nodeCount: 3, fromSource: values["from-source"], flagsOf });
  // A new topic goes only to nodes whose heartbeats say that they serve.
  await Bun.sleep(2000);
  const rows: Figures[] = [];
  for (const rate of values.rates.split(",").map(Number)) {
    // With the WAL in Postgres, the requests are those of uploads, which are up to a minute apart.
    const seconds = Number(values.seconds ?? (wal === "bucket" ? 10 : 60));
    rows.push(await measureRecords({ bucket, cluster, port }, rate, seconds));
  }
  const cells = rows.map((row) => Object.values(row).map((value) => value.toFixed(value >= 100 ? 0 : 2)));
  console.log(`WAL: ${wal}\n\n${renderTable([Object.keys(rows[0] ?? {}), ...cells])}\n`);
  console.log(`${(await measureJobs(cluster)).toFixed(0)} jobs/s in one slot\n`);
}
