/**
 * Floods nodes that cannot keep up, adds a node, and measures how soon that node carries its share.
 *
 *   bun bench/topics/backfill/run.ts [--only http,kafka] [--quiet-minutes 6] [--rate 3000] [--cores 0.25] [--batch 10] [--source] [EXECUTABLE]
 *
 * Two nodes get `--rate` records per second, and then a backfill of ten times as many. Four hot keys have half of the records. Each node
 * has a CPU quota of `--cores`, an HTTP request has at most `--batch` records, and the topic has the default thresholds. The flood takes
 * two minutes for each protocol. The quiet topic is then watched for `--quiet-minutes`, which 0 skips. It needs Linux, root and `kcat`.
 *
 * Exits with 1 unless the added node carries two thirds of an equal share a minute after its start, and the consumer gets every record
 * once and in its key's order.
 */
import { parseArgs } from "node:util";
import { makeCpuQuota } from "../../../test/support/control-group.ts";
import { LocalCluster } from "../../lib/local-cluster.ts";
import { describeMachine } from "../../lib/machine.ts";
import { type Check, isReachedInTime, printChecks } from "../checks.ts";
import { describe } from "../requests.ts";
import { Fleet } from "./fleet.ts";
import { HTTP } from "./http.ts";
import { KAFKA } from "./kafka.ts";
import { type Protocol, TOPIC } from "./protocol.ts";
import { printQuietCost } from "./quiet.ts";
import { type Sample, shareOf, storedPerSec, Timeline } from "./timeline.ts";

const PROTOCOLS = new Map([
  ["http", HTTP],
  ["kafka", KAFKA],
]);
/** The last one is added during the backfill. */
const NODE_COUNT = 3;
const BACKFILL_FACTOR = 10;
const NORMAL_SECONDS = 10;
const BACKFILL_SECONDS_BEFORE_ADDING = 40;
const SECONDS_AFTER_ADDING = 60;
const SHARE_MIN = 2 / 3 / NODE_COUNT;
/** A phase is judged by its last samples. */
const JUDGED_SAMPLES = 2;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: "string", default: "http,kafka" },
    "quiet-minutes": { type: "string", default: "6" },
    rate: { type: "string", default: "3000" },
    cores: { type: "string", default: "0.25" },
    batch: { type: "string", default: "10" },
    source: { type: "boolean", default: false },
  },
});
const [executable] = positionals;
const protocols = values.only.split(",").map(protocolNamed);
const quietMinutes = numberFlag("quiet-minutes", 0);
const normalPerSec = numberFlag("rate", 1);
const quotaCores = numberFlag("cores", 0.05);
const batchRecordsMax = numberFlag("batch", 1);

console.log(describeMachine("the TypeScript client and kcat").join("\n"));
for (const protocol of protocols) {
  console.log(`\n${protocol.title}\n`);
  if (!(await runBackfill(protocol))) process.exitCode = 1;
}

/** Returns whether all checks have passed. */
async function runBackfill(protocol: Protocol): Promise<boolean> {
  using quotas = new DisposableStack();
  await using cluster = await LocalCluster.start({
    nodeCount: NODE_COUNT,
    initialCount: NODE_COUNT - 1,
    fromSource: values.source,
    ...(executable !== undefined && { executable }),
    wrap: (command) => quotas.use(makeCpuQuota(quotaCores)).wrap(command),
  });
  await using fleet = await Fleet.start(protocol, cluster.first, batchRecordsMax);
  const timeline = await Timeline.start(cluster, quotaCores);

  fleet.recordsPerSec = normalPerSec;
  await timeline.record(NORMAL_SECONDS, fleet.recordsPerSec);
  fleet.recordsPerSec = normalPerSec * BACKFILL_FACTOR;
  const before = await timeline.record(BACKFILL_SECONDS_BEFORE_ADDING, fleet.recordsPerSec);
  const [after] = await Promise.all([timeline.record(SECONDS_AFTER_ADDING, fleet.recordsPerSec), cluster.addNode()]);
  await fleet.stopProducers();
  await isReachedInTime(() => fleet.order.delivered >= fleet.written);

  await printDecisions(cluster);
  printGrowth(cluster, before, after);
  if (quietMinutes > 0) await printQuietCost(cluster, quietMinutes);
  console.log();
  return printChecks([checkShare(after), ...checkDelivery(fleet)], fleet.errors);
}

async function printDecisions(cluster: LocalCluster): Promise<void> {
  const { decisions } = await describe(cluster.first.pico, `/${TOPIC}`);
  console.log();
  for (const { action, segments, outcome, reason } of decisions.toReversed()) {
    console.log(`${action} of ${segments.join(" and ")} ${outcome}: ${reason}`);
  }
}

function printGrowth(cluster: LocalCluster, before: readonly Sample[], after: readonly Sample[]): void {
  const addedAtSeconds = NORMAL_SECONDS + BACKFILL_SECONDS_BEFORE_ADDING;
  const readySeconds = (cluster.nodes.at(-1)?.server.readyMs ?? Number.NaN) / 1000;
  console.log(`node ${NODE_COUNT} was started at second ${addedAtSeconds}, and was ready ${readySeconds.toFixed(1)} s later`);
  const first = after.find((sample) => shareOf(NODE_COUNT, [sample]) >= SHARE_MIN);
  if (first !== undefined) console.log(`it first had two thirds of an equal share ${first.atSeconds - addedAtSeconds} s after its start`);
  const rateOf = (samples: readonly Sample[]): string => storedPerSec(samples.slice(-JUDGED_SAMPLES)).toFixed(0);
  console.log(`the cluster stored ${rateOf(before)} records/s before that node, and ${rateOf(after)} with it`);
}

function checkShare(samples: readonly Sample[]): Check {
  const share = shareOf(NODE_COUNT, samples.slice(-JUDGED_SAMPLES));
  return {
    hasPassed: share >= SHARE_MIN,
    text: `at the end of its first minute, the added node had ${(share * NODE_COUNT).toFixed(2)} of an equal share`,
  };
}

function checkDelivery({ written, order: { delivered, repeated, outOfOrder } }: Fleet): Check[] {
  return [
    { hasPassed: delivered === written, text: `the consumer got ${delivered} of ${written} records` },
    { hasPassed: repeated === 0 && outOfOrder === 0, text: `${repeated} records were repeated, and ${outOfOrder} were out of order` },
  ];
}

function protocolNamed(name: string): Protocol {
  const protocol = PROTOCOLS.get(name);
  if (protocol === undefined) throw new Error(`invalid --only "${name}": expected ${[...PROTOCOLS.keys()].join(" or ")}`);
  return protocol;
}

function numberFlag(name: "quiet-minutes" | "rate" | "cores" | "batch", min: number): number {
  const value = Number(values[name]);
  if (!(value >= min)) throw new Error(`invalid --${name} "${values[name]}": expected a number of at least ${min}`);
  return value;
}
