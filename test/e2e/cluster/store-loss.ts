/**
 * Three nodes on MinIO and Postgres, under load. For each kind of fault, one node alone loses the bucket: it must report not ready
 * and exit, its streams must accept appends again within 20 s, and after a restart it must not serve until the bucket is back. Then
 * all nodes lose the bucket and get it back one by one: they must all stay ready. Finally, every acknowledged record is verified.
 *
 *   bun test/e2e/cluster/store-loss.ts [--postgres-wal]
 *
 * - `--postgres-wal`: keep the WAL in Postgres, with an upload every second.
 */
import { parseArgs } from "node:util";
import { isMinioThere, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, startPostgres } from "../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { ClusterLoad } from "./cluster-load.ts";
import { HttpConnection } from "./http-connection.ts";
import { PostgresCluster } from "./postgres-cluster.ts";
import { LINK_FAULTS, type LinkFault, regionOf, StoreLink } from "./store-link.ts";

const RESUME_MS_MAX = 20_000;
const STREAM_COUNT = 24;
const NODE_IDS = [1, 2, 3];
/** How long a restarted node is watched while it is still cut off. */
const RESTART_MS = 5000;
const SHARED_OUTAGE_MS = 25_000;
/** The time between one node's return from the shared outage and the next's. */
const RETURN_STEP_MS = 2000;
const AFTER_OUTAGE_MS = 15_000;
const WAIT_MS_MAX = 60_000;
const POLL_MS = 100;

interface Run {
  readonly cluster: PostgresCluster;
  readonly link: StoreLink;
  readonly load: ClusterLoad;
}

const { values } = parseArgs({ options: { "postgres-wal": { type: "boolean", default: false } } });

process.exit(await main());

async function main(): Promise<number> {
  if (!isMinioThere()) return closeWithoutMinio();
  if (!isPostgresThere()) return closeWithoutPostgres();
  const verdicts = new SuiteVerdicts();
  const minio = await startMinio();
  // This test does not simulate power loss, but a node rejects a WAL in a database that does not sync.
  const database = await startPostgres(null, values["postgres-wal"] ? [] : ["fsync=off"]);
  try {
    using link = await StoreLink.start(Number(new URL(minio.endpoint).port));
    const storage = minio.uri("/loss").replace(minio.endpoint, link.endpoint);
    const wal = values["postgres-wal"] ? ["--wal", database.url(), "--wal-upload-interval-ms", "1000"] : [];
    // The later `--storage` replaces the common one.
    const flagsOf = (nodeId: number) => [...wal, "--storage", `${storage}&region=${regionOf(nodeId)}`];
    await using cluster = await PostgresCluster.start({ metadata: database.url(), storage, environment: minio.environment, flagsOf });
    const load = await ClusterLoad.start(cluster, STREAM_COUNT);
    const run = { cluster, link, load };
    for (const fault of LINK_FAULTS) verdicts.judge(`one node loses the bucket (${fault})`, await cutOne(run, fault));
    verdicts.judge("all nodes lose the bucket", await cutAll(run));
    await load.stop();
    verdicts.judge("every acknowledged record is stored once", [...load.problems, ...(await load.verify(1))]);
    console.log(`verified ${load.recordCount} records and ${load.createdCount} created streams`);
    if (verdicts.failed > 0) console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
  } finally {
    await database.stop();
    await minio.stop();
  }
  return verdicts.close();
}

/** Cuts off the node that serves the most producers. */
async function cutOne({ cluster, link, load }: Run, fault: LinkFault): Promise<string[]> {
  await allAcknowledged(load);
  const servedBy = (nodeId: number) => load.producers.filter(({ origin }) => origin.port === cluster.node(nodeId).ports.pico).length;
  const nodeId = NODE_IDS.reduce((busiest, other) => (servedBy(other) > servedBy(busiest) ? other : busiest));
  const [streamCount, victim] = [servedBy(nodeId), cluster.node(nodeId).process];
  const cutMs = performance.now();
  const elapsedMs = () => Math.round(performance.now() - cutMs);
  link.faults.set(nodeId, fault);
  let notReadyMs: number | null = null;
  while (!victim.hasExited && elapsedMs() < WAIT_MS_MAX) {
    if ((await readyStatus(cluster, nodeId)) === 503) notReadyMs ??= elapsedMs();
    await Bun.sleep(POLL_MS);
  }
  if (!victim.hasExited) throw new Error(`node ${nodeId} did not step down: ${victim.logTail()}`);
  const exitedMs = elapsedMs();
  await allAcknowledged(load);
  const resumedMs = elapsedMs();
  console.log(
    `${fault}: node ${nodeId} with ${streamCount} streams was not ready after ${notReadyMs} ms and exited after ${exitedMs} ms; ` +
      `all streams accepted appends after ${resumedMs} ms`,
  );
  const problems: string[] = [];
  if (notReadyMs === null) problems.push("the node never reported that it was not ready");
  if (resumedMs > RESUME_MS_MAX) problems.push(`appends resumed after ${resumedMs} ms`);
  if ((await victim.exited).exitCode !== 1) problems.push("the node did not exit with 1");
  if (!victim.logTail().includes("steps down")) problems.push(`the log does not say why the node stopped: ${victim.logTail()}`);

  const restarted = cluster.spawn(nodeId);
  if ((await statusesDuring(cluster, [nodeId], RESTART_MS)).has(200)) problems.push("the restarted node was ready without the bucket");
  link.faults.delete(nodeId);
  // A node exits at startup if the store denies access.
  await (restarted.hasExited ? cluster.spawn(nodeId) : restarted).ready(WAIT_MS_MAX);
  return problems;
}

async function cutAll({ cluster, link, load }: Run): Promise<string[]> {
  await allAcknowledged(load);
  for (const nodeId of NODE_IDS) link.faults.set(nodeId, "black hole");
  const during = await statusesDuring(cluster, NODE_IDS, SHARED_OUTAGE_MS);
  for (const nodeId of NODE_IDS) {
    link.faults.delete(nodeId);
    await Bun.sleep(RETURN_STEP_MS);
  }
  await Bun.sleep(AFTER_OUTAGE_MS);
  await allAcknowledged(load);
  const after = await statusesDuring(cluster, NODE_IDS, POLL_MS);
  return [...during, ...after].filter((status) => status !== 200).map((status) => `/ready returned ${status ?? "no response"}`);
}

/** Resolves once every producer has had an append acknowledged that it sent after this call. */
async function allAcknowledged({ producers }: ClusterLoad): Promise<void> {
  const nowMs = performance.now();
  await Promise.all(producers.map((producer) => producer.acknowledgedSince(nowMs)));
}

async function statusesDuring(cluster: PostgresCluster, nodeIds: readonly number[], durationMs: number): Promise<Set<number | null>> {
  const statuses = new Set<number | null>();
  for (const endMs = performance.now() + durationMs; performance.now() < endMs; await Bun.sleep(POLL_MS)) {
    for (const nodeId of nodeIds) statuses.add(await readyStatus(cluster, nodeId));
  }
  return statuses;
}

/** Returns null if there is no response. */
async function readyStatus(cluster: PostgresCluster, nodeId: number): Promise<number | null> {
  const connection = new HttpConnection(cluster.node(nodeId).ports.admin);
  const response = await connection.request({ method: "GET", path: "/ready" });
  connection.close();
  return response?.status ?? null;
}
