/** Builds a simulated node from `NodeCore`, as the server does, on the simulated backends of its host. */

import { sameRegistration } from "../../../src/domain/identity/registration.ts";
import { REQUEST_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import type { CpuMeter } from "../../../src/domain/saturation.ts";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../../src/engine/wal/wal-store.ts";
import { DiskSpace } from "../../../src/io/disk/disk-space.ts";
import { type ErrorCode, isPicoError } from "../../../src/lib/errors.ts";
import { removeNode, requestTransfer, setNodeSlots } from "../../../src/node/admin/service/operations.ts";
import { EXCLUSIVE_INCARNATION_LOCK, NO_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeCoreSettings, NodeDeps } from "../../../src/node/core/options.ts";
import { OUTBOX_PREFIX } from "../actors/outbox/outbox-keeper.ts";
import { ServiceLink } from "../backends/service-link.ts";
import { simCodec } from "../backends/sim-codec.ts";
import { SimFileStore } from "../backends/sim-file-store.ts";
import { SimLocalDirectory } from "../backends/sim-local-directory.ts";
import { SimObjectStore } from "../backends/sim-object-store.ts";
import { SimOutbox } from "../backends/sim-outbox.ts";
import { SimRangeWal } from "../backends/sim-range-wal.ts";
import { SimSqlStore } from "../backends/sim-sql-store.ts";
import { openSimSqlWal } from "../backends/sim-sql-wal.ts";
import { hasFastFailover } from "../scenario/cluster-options.ts";
import { type SimulationOptions, walKindOf } from "../scenario/options.ts";
import { SimClock } from "../world/sim-clock.ts";
import type { BuiltNode, NodeAdmin, NodeEnvironment } from "./build-node.ts";
import { addressOf, CLUSTER_ID, type NodeFactory } from "./cluster.ts";
import { type ErasureCalls, openErasureCalls } from "./erasure-calls.ts";
import { hastenSnapshots, hastenStateSnapshots } from "./hasten-snapshots.ts";
import { connectKafka, type ProducePipelined } from "./kafka-connection.ts";
import { connectTransactions } from "./kafka-transactions.ts";
import { MemoryShortage } from "./memory-shortage.ts";
import { openSharedAppend, type ServeSharedAppend } from "./shared-append-route.ts";
import { cpuOfAppends, ErraticCpu } from "./sim-cpu.ts";
import { traceLogger } from "./trace-logger.ts";
import { watchSegments } from "./watch-segments.ts";

/** Hooks for variants. Each receives the real component and returns the one to use. */
export interface NodeSubstitutes {
  readonly wal?: (wal: WalStore, components: Omit<NodeDeps, "wal">) => WalStore;
  readonly components?: (components: NodeDeps) => NodeDeps;
  /** Called with the core and its dependencies before it starts. */
  readonly core?: (core: NodeCore, components: NodeDeps) => void;
}

/** Longer than the default, because a run has hours in which nothing else happens. */
const OUTBOX_POLL_MS = 1000;

/** Errors with which a node may stop on its own while faults are injected. */
const EXPLAINED: ReadonlySet<ErrorCode> = new Set([
  "durability",
  "storage_failed",
  "storage_full",
  "database_failed",
  "unknown_outcome",
  "unavailable",
]);

export function composeNodeFactory(substitutes: NodeSubstitutes = {}): NodeFactory {
  return (cluster, options, checker, environment) => {
    const { world, process, nodeId, host } = environment;
    hastenSnapshots(options.snapshotEveryCommands);
    if (options.stateSnapshotAfterBytes !== undefined) hastenStateSnapshots(options.stateSnapshotAfterBytes);
    // No injected fault justifies an error-level log line (corruption, diverged state, a listener that threw), so any such line fails the
    // run.
    const log = traceLogger(world.trace, process, (line) => void world.failed(line));
    const clock = new SimClock(world.scheduler, host, process);
    const random = world.prng.branch(`random of ${process.name}`);
    const store = new SimObjectStore(cluster.bucket, new ServiceLink(cluster.store, process, nodeId));
    const sql = new SimSqlStore(cluster.database, new ServiceLink(cluster.databaseService, process, nodeId), process, cluster.exitHints);
    const fileStore = new SimFileStore(cluster.fileRoot, new ServiceLink(cluster.fileService, process, nodeId));
    const incarnationLock = hasIncarnationLock(options, nodeId) ? EXCLUSIVE_INCARNATION_LOCK : NO_INCARNATION_LOCK;
    const peers = cluster.peers.transportOf(process, nodeId);
    const webhooks = cluster.webhooks.transportOf(process);
    const secret = () => "the secret of a simulated cluster";
    const disk = cluster.volume?.diskOf(new SimLocalDirectory(world, process, environment.disk, options.disk));
    const space = new DiskSpace({ disks: disk === undefined ? [] : [disk], clock, log });
    const outbox = {
      database: new SimOutbox(cluster.outboxTables, new ServiceLink(cluster.outboxService, process, nodeId)),
      settings: { allowedPrefixes: [`${OUTBOX_PREFIX}*`], pollMs: OUTBOX_POLL_MS },
      requestBytesMax: REQUEST_BYTES_DEFAULT,
    };
    const shortage = options.memory && new MemoryShortage(world, clock, world.prng.branch(`memory of ${process.name}`), options.memory);
    const steady = options.topics?.steady ?? null;
    const cpu: CpuMeter =
      steady === null
        ? new ErraticCpu(clock, world.prng.branch(`cpu of ${process.name}`))
        : cpuOfAppends(() => core?.streams.stats.appendRecords ?? 0, steady.nodeRecordsPerSec);
    const base = {
      memoryPressure: shortage?.pressure,
      cpu,
      space,
      clock,
      random,
      log,
      sql,
      store,
      fileStore,
      outbox: options.hasOutbox === true ? outbox : undefined,
      peers,
      probePort: cluster.exitHints.probeOf(process),
      webhooks,
      secret,
      codec: simCodec(clock, world.prng.branch(`codec of ${process.name}`), world.trace),
      settings: settingsOf(options, nodeId),
      incarnationLock,
    };
    const stopped = Promise.withResolvers<{ readonly error: unknown }>();
    let core: NodeCore | null = null;
    let sharedAppend: ServeSharedAppend | null = null;
    let erasureCalls: ErasureCalls | null = null;
    let produce: ProducePipelined | null = null;

    /** True if other nodes have fenced this one, or if another incarnation with the same node id may be alive. */
    const isOvertaken = (error: unknown): boolean => {
      // The lock proves nothing about an incarnation that left no files in the WAL directory, and a dead one's heartbeat may arrive late.
      if (isPicoError(error, "locked")) return true;
      if (options.cluster === null) return false;
      // A skip of the database's clock lets the log be truncated past a paused node, which then stops to load the snapshot.
      const hasPayloads = options.payloads !== null || (options.sleepers ?? options.erasures)?.hasPayloads === true;
      const skipsTime = hasPayloads || options.outputs !== undefined;
      if (skipsTime && isPicoError(error, "fenced_node") && error.details.first !== undefined) return true;
      const self = core?.metadata.registration ?? null;
      if (!isPicoError(error, "fenced_node") || self === null) return false;
      // If two nodes fence each other concurrently, one fence is only a mark in the database, because its proposer was already fenced.
      const isMarked = cluster.database.statements
        .readHeartbeats()
        .some(({ registration, isMarked }) => isMarked && sameRegistration(registration, self));
      const isFenced = isMarked || checker.state.registration(self)?.state !== "live";
      if (isFenced) world.trace.count("node learns that it is fenced");
      return isFenced;
    };

    const start = async (): Promise<void> => {
      const opened =
        options.hasSqlWal === true && walKindOf(options, nodeId) === "object"
          ? openSimSqlWal(cluster.bucket, new ServiceLink(cluster.databaseService, process, nodeId), CLUSTER_ID)
          : await openWal(options, environment, store, random, space);
      await space.refresh();
      const components: NodeDeps = { ...base, wal: substitutes.wal?.(opened, base) ?? opened };
      core = await NodeCore.open(substitutes.components?.(components) ?? components);
      substitutes.core?.(core, components);
      shortage?.start(core.coordinators);
      sharedAppend = openSharedAppend(core, clock, environment);
      if ((options.erasures ?? options.jobErasures) !== undefined) erasureCalls = openErasureCalls(core, clock);
      if (cluster.segmentObservers !== null) watchSegments(core, environment, cluster.segmentObservers);
      void core.failed.then((error) => stopped.resolve({ error }));
      const pico = options.cluster === null ? null : addressOf(nodeId);
      await core.start({ pico, durableStreams: options.subscriptions?.hasListener === true ? pico : null, admin: null });
    };
    const built: BuiltNode = {
      get service() {
        return core?.streams ?? null;
      },
      get topics() {
        return core?.topics ?? null;
      },
      get groups() {
        return core?.groups ?? null;
      },
      get queues() {
        return core?.queues ?? null;
      },
      get peers() {
        return core?.peers ?? null;
      },
      get subscriptions() {
        return core?.subscriptions ?? null;
      },
      get payloads() {
        return core?.payloads ?? null;
      },
      get files() {
        return core?.files ?? null;
      },
      get sharedAppend() {
        return sharedAppend;
      },
      get produce() {
        if (core !== null) produce ??= connectKafka(core, clock, world);
        return produce;
      },
      get transactions() {
        return core === null ? null : connectTransactions(core, clock, world);
      },
      get committed() {
        return core?.committed ?? null;
      },
      get erasureCalls() {
        return erasureCalls;
      },
      // Single-node runs bypass the router.
      get router() {
        return options.cluster === null ? null : (core?.router ?? null);
      },
      get registration() {
        return core?.metadata.registration ?? null;
      },
      get admin(): NodeAdmin | null {
        if (core?.isReady !== true) return null;
        const node = core;
        const { metadata } = node;
        return {
          transfer: (stream, toNode, segment) =>
            requestTransfer(node, clock, { stream, toNode, ...(segment === undefined ? {} : { segment }) }),
          setSlots: (id, slots) => setNodeSlots(metadata, id, slots, nodeId),
          removeNode: (id) => removeNode(node, id),
        };
      },
      get clusterNowMs() {
        return core?.metadata.databaseNowMs() ?? null;
      },
      get trafficMoveCount() {
        return core?.balancer.stats.traffic ?? 0;
      },
      start,
      stop: async () => {
        await core?.stop();
      },
      stopped: stopped.promise,
      checkEnd: (error) => {
        const isExplained = [...EXPLAINED].some((code) => isPicoError(error, code));
        if (!isExplained && !isOvertaken(error)) world.record(error);
      },
      scrub: (request) => (core?.isReady === true ? core.maintenance.scrubber.start(request) : null),
      checkState: () => {
        if (core === null) return;
        const { index, ...hash } = core.metadata.stateHash();
        // No command has been applied yet.
        if (index === 0) return;
        checker.checkHash(process.name, index, hash);
      },
    };
    return built;
  };

  function settingsOf(options: SimulationOptions, nodeId: number): NodeCoreSettings {
    return {
      // The node settings have the same names in `options`. The node ignores the other properties.
      ...options,
      nodeId,
      nodeEpoch: null,
      clusterId: CLUSTER_ID,
      slots: 1,
      failoverTimeoutMs: options.cluster?.failoverTimeoutMs ?? 5000,
      hasFastFailover: hasFastFailover(options, nodeId),
      sessionsMax: options.sessionsMax,
      recoveryBatchBytes: options.cluster?.recoveryBatchBytes[nodeId - 1] ?? AMPLE_BUDGETS.recoveryBatchBytes,
      scrubIntervalMs: 0,
      pooledReadBytesMin: 200,
      fillsReleasedBuffers: true,
      budgets: {
        ...AMPLE_BUDGETS,
        inlineBytes: options.inlineBytes ?? AMPLE_BUDGETS.inlineBytes,
        wakesBytes: options.subscriptions?.wakesBytes ?? AMPLE_BUDGETS.wakesBytes,
      },
      ...(options.files === null ? {} : { fileBytes: options.files.fileBytes, tableUpkeep: options.files.tableUpkeep }),
    };
  }
}

/** Whether a lock proves that the previous incarnation of this node id is dead. */
function hasIncarnationLock(options: SimulationOptions, nodeId: number): boolean {
  return options.cluster === null || options.cluster.database === "sqlite" || walKindOf(options, nodeId) === "local";
}

export async function openWal(
  options: SimulationOptions,
  environment: NodeEnvironment,
  store: SimObjectStore,
  random: NodeDeps["random"],
  space?: DiskSpace,
): Promise<WalStore> {
  const directory = new SimLocalDirectory(environment.world, environment.process, environment.disk, options.disk);
  if (walKindOf(options, environment.nodeId) === "local") {
    return LocalDiskWal.open({ directory, random, space, firstFileBytes: options.walFileBytes, fileBytes: options.walFileBytes * 2 });
  }
  // Stands in for the node id lock that the server keeps next to a SQLite file.
  if (hasIncarnationLock(options, environment.nodeId)) await directory.lock();
  return options.cluster?.database === "postgres" ? new SimRangeWal(store, CLUSTER_ID) : new ObjectWal(store, CLUSTER_ID);
}
