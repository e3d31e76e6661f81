/**
 * Simulates losing the database. The mirror first falls behind while appends and uploads continue. Then the node dies, the
 * database is lost, and a new one is restored from the bucket, possibly in several attempts. No acknowledged record may be
 * missing, and no id may be reused.
 */

import { parseOutputName } from "../../../src/domain/job-output-name.ts";
import { ABORTED_PAGES_PREFIX } from "../../../src/engine/read/aborted-pages.ts";
import { restoreDatabase } from "../../../src/node/ops/restore/restore.ts";
import { parseStepStreamName } from "../../../src/services/queues/definitions/step-stream-names.ts";
import { PARKED_STREAM_PREFIX } from "../../../src/services/queues/results/storage/packs/parked-format.ts";
import { ServiceLink } from "../backends/service-link.ts";
import { SimObjectStore } from "../backends/sim-object-store.ts";
import { SimSqlStore } from "../backends/sim-sql-store.ts";
import type { LogChecker } from "../checkers/log-checker.ts";
import type { Stage } from "../clients/stage.ts";
import { CLUSTER_ID, type Cluster } from "../cluster/cluster.ts";
import { openWal } from "../cluster/compose-node.ts";
import type { SimNode } from "../cluster/sim-node.ts";
import { traceLogger } from "../cluster/trace-logger.ts";
import { SimProcess } from "../world/process.ts";
import { SimClock } from "../world/sim-clock.ts";
import type { SimulationOptions } from "./options.ts";
import type { SleeperScenario } from "./sleeper-scenario.ts";
import type { TopicScenario } from "./topic-scenario.ts";

/** Long enough for the mirror to catch up. */
const SETTLE_MS = 10_000;
const APPENDS = 30;
/** Leaves time for uploads between appends. */
const THINK_MS_MAX = 3000;
const STEP_LIMIT_MS = 60 * 60_000;
/** The maximum number of interrupted restore attempts. */
const CUTS_MAX = 3;

export interface DatabaseLossDeps {
  readonly stage: Stage;
  readonly cluster: Cluster;
  readonly checker: LogChecker;
  readonly options: SimulationOptions;
  readonly topics: TopicScenario | null;
  readonly sleepers: SleeperScenario | null;
}

/** Whether a restore from that snapshot may report the stream as missing. */
type MayBeMissing = (streamId: number, snapshotIndex: number) => boolean;

/** Returns once the database is restored, with no node running. */
export function loseDatabase(deps: DatabaseLossDeps): void {
  const { cluster, checker, stage } = deps;
  const { world } = stage;
  const prng = world.prng.branch("database loss");
  const settledMs = world.nowMs + SETTLE_MS;
  world.runUntil(() => world.nowMs >= settledMs, STEP_LIMIT_MS, "the mirror");
  cluster.bucket.rejectedPrefix = `${CLUSTER_ID}/mirror/`;
  const mirroredIds = new Set(Array.from(checker.state.streams(), ({ streamId }) => streamId));
  let isDone = false;
  const append = async (): Promise<void> => {
    const plans = stage.plans.filter(({ ttlSeconds }) => ttlSeconds === null);
    for (let count = 0; count < APPENDS && plans.length > 0; count++) {
      const { name } = prng.pick(plans);
      const batch = stage.model.plan({
        name,
        count: prng.between(1, 4),
        paddingBytes: prng.below(2000),
        closes: false,
        producer: null,
        isCreate: false,
      });
      await stage.requests.append(batch);
      await world.scheduler.sleep(prng.below(THINK_MS_MAX), "appends while the mirror lags");
    }
    await deps.topics?.reshapeAndAppend();
    await deps.sleepers?.thinWhileMirrorLags();
    isDone = true;
  };
  world.spawn(append());
  world.runUntil(() => isDone, STEP_LIMIT_MS, "appends while the mirror lags");
  const lost = checker.state.counters;
  for (const node of cluster.nodes) {
    node.isWanted = false;
    node.crash(prng.chance(0.5) ? "kill" : "power_loss", "the database is lost");
  }
  // Let the dead node's requests in flight finish, so that they cannot bring back commands that the checkers consider lost.
  let isQuiet = false;
  const settle = async (): Promise<void> => {
    // Schedule an event, because the queue may be empty while all nodes are dead.
    await world.scheduler.sleep(SETTLE_MS, "requests in flight from dead nodes");
    isQuiet = true;
  };
  world.spawn(settle());
  world.runUntil(() => isQuiet, STEP_LIMIT_MS, "requests in flight from dead nodes");
  cluster.bucket.rejectedPrefix = null;
  // A page of aborted offsets may have been created while the mirror lagged. No reader depends on it until it is mirrored.
  const pageIds = new Set(checker.state.listStreams(ABORTED_PAGES_PREFIX, null, 10_000).map(({ streamId }) => streamId));
  // A queue that was unloaded may have spilled or parked steps and outputs only then. It takes them back from its hidden stream after the
  // restore.
  const isOfJob = (name: string): boolean =>
    parseStepStreamName(name) !== null || parseOutputName(name) !== null || name.startsWith(PARKED_STREAM_PREFIX);
  const spills = [...checker.state.streams()].filter(({ name, streamId }) => isOfJob(name) && !mirroredIds.has(streamId));
  const lateIds = new Set([...pageIds, ...spills.map(({ streamId }) => streamId)]);
  const newestId = Math.max(0, ...Array.from(checker.state.streams(), ({ streamId }) => streamId));
  // A snapshot has no trace of the newest streams if they were deleted, so their records in the WAL look like those of lost streams.
  const mayBeMissing: MayBeMissing = (streamId, snapshotIndex) => lateIds.has(streamId) || (snapshotIndex > 0 && streamId > newestId);
  for (const node of cluster.nodes) {
    for (let cuts = 0; cuts < CUTS_MAX && prng.chance(0.5); cuts++) attempt(deps, node, mayBeMissing, Math.ceil(prng.magnitude(1, 200)));
    attempt(deps, node, mayBeMissing, null);
  }
  const { nextStreamId, nextObjectId } = checker.state.counters;
  world.check(nextStreamId > lost.nextStreamId && nextObjectId > lost.nextObjectId, () => "ids that were already allocated will be reused");
}

/** Runs one restore attempt. If `points` is set, the process is killed at that breakpoint. */
function attempt(
  { cluster, checker, stage, options }: DatabaseLossDeps,
  node: SimNode,
  mayBeMissing: MayBeMissing,
  points: number | null,
): void {
  const { world } = stage;
  if (world.failure !== null) return;
  const process = new SimProcess(`restore on node ${node.nodeId}`, world.scheduler);
  const clock = new SimClock(world.scheduler, node.host, process);
  const random = world.prng.branch(`random of a restore at ${world.nowMs}`);
  const store = new SimObjectStore(cluster.bucket, new ServiceLink(cluster.store, process, node.nodeId));
  const openDatabase = async () => {
    cluster.database.lose();
    return new SimSqlStore(cluster.database, new ServiceLink(cluster.databaseService, process, node.nodeId), process);
  };
  let isDone = false;
  const disarm =
    points === null
      ? () => {}
      : world.breakpoints.arm(process, points, (where) => {
          world.trace.note(`the restore dies: ${where}`);
          world.trace.count("restore interrupted");
          process.die("kill");
          isDone = true;
        });
  const restore = async (): Promise<void> => {
    const wal = await openWal(options, { world, process, nodeId: node.nodeId, host: node.host, disk: node.disk }, store, random);
    const log = traceLogger(world.trace, process);
    const onProgress = () => undefined;
    const settings = { clusterId: CLUSTER_ID, nodeId: node.nodeId, isForced: false };
    const report = await restoreDatabase({ store, wal, openDatabase, ...settings, clock, random, log, onProgress });
    world.check(report.problems.length === 0, () => `the restore skipped ${report.problems.join()}`);
    const expected = report.lostStreams.filter(({ streamId }) => mayBeMissing(streamId, report.snapshotIndex));
    world.check(
      report.orphanCount >= 0 && report.lostStreamCount === expected.length,
      () => `the restore lost streams that were in the mirror: ${JSON.stringify(report.lostStreams)}`,
    );
    checker.checkSum("the restored state", report.mirroredIndex, report.stateHash);
    world.trace.count("restore");
    if (report.snapshotIndex > 0) world.trace.count("restore from a snapshot");
    isDone = true;
  };
  world.spawn(restore());
  world.runUntil(() => isDone, STEP_LIMIT_MS, "the restore");
  disarm();
  process.die("kill");
  if (node.disk.lockHolder === process) node.disk.lockHolder = null;
}
