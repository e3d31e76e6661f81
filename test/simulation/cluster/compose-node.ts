/** Builds a simulated node as the product is built, from `NodeCore`, over the simulated seams of its host. */

import { removeNode, requestTransfer, setNodeSlots } from "../../../src/admin/service/operations.ts";
import { EXCLUSIVE_INCARNATION_LOCK, NO_INCARNATION_LOCK } from "../../../src/backends/incarnation-lock.ts";
import { RECOVERY_BATCH_BYTES } from "../../../src/core/limits.ts";
import { NodeCore } from "../../../src/core/node-core.ts";
import type { NodeCoreSettings, NodeDeps } from "../../../src/core/options.ts";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../../src/engine/wal/wal-store.ts";
import { type ErrorCode, isPicoError } from "../../../src/lib/errors.ts";
import { sameRegistration } from "../../../src/lib/identity/registration.ts";
import { type SimulationOptions, walKindOf } from "../scenario/options.ts";
import { ServiceLink } from "../seams/service-link.ts";
import { SimLocalDirectory } from "../seams/sim-local-directory.ts";
import { SimObjectStore } from "../seams/sim-object-store.ts";
import { SimSqlStore } from "../seams/sim-sql-store.ts";
import { SimClock } from "../world/sim-clock.ts";
import type { BuiltNode, NodeOrders, NodePlace } from "./build-node.ts";
import { addressOf, CLUSTER_ID, type NodeFactory } from "./cluster.ts";
import { hastenSnapshots } from "./hasten-snapshots.ts";
import { traceLogger } from "./trace-logger.ts";

/** Where a variant may put something else: each gets what the product has, and returns what is used. */
export interface NodeSubstitutes {
  readonly wal?: (wal: WalStore, components: Omit<NodeDeps, "wal">) => WalStore;
  readonly components?: (components: NodeDeps) => NodeDeps;
  /** Called with the core, and what it was made of, before it starts. */
  readonly core?: (core: NodeCore, components: NodeDeps) => void;
}

/** Reasons for which a node may end by itself while faults are about. */
const EXPLAINED: ReadonlySet<ErrorCode> = new Set([
  "durability",
  "storage_failed",
  "storage_full",
  "database_failed",
  "unknown_outcome",
  "unavailable",
]);

export function composeNodeFactory(substitutes: NodeSubstitutes = {}): NodeFactory {
  return (cluster, options, checker, place) => {
    const { world, process, nodeId, host } = place;
    hastenSnapshots(options.snapshotEveryCommands);
    // Damage, states that differ, a listener that threw: no fault of the world around a node explains what it calls an error.
    const log = traceLogger(world.trace, process, (line) => void world.failed(line));
    const clock = new SimClock(world.scheduler, host, process);
    const random = world.prng.branch(`random of ${process.name}`);
    const store = new SimObjectStore(cluster.bucket, new ServiceLink(cluster.store, process, nodeId));
    const sql = new SimSqlStore(cluster.database, new ServiceLink(cluster.databaseService, process, nodeId), process);
    const incarnationLock = hasLifeLock(options, nodeId) ? EXCLUSIVE_INCARNATION_LOCK : NO_INCARNATION_LOCK;
    const base = { clock, random, log, sql, store, settings: settingsOf(options, nodeId), incarnationLock };
    const stopped = Promise.withResolvers<{ readonly error: unknown }>();
    let core: NodeCore | null = null;

    /** Others took it for dead, and said so in the log; or another life of its own id may be alive. */
    const isOvertaken = (error: unknown): boolean => {
      // Of a life that left nothing in the WAL's directory its lock says nothing, and a heartbeat of the dead may come late.
      if (isPicoError(error, "locked")) return true;
      if (options.cluster === null) return false;
      const self = core?.metadata.registration ?? null;
      if (!isPicoError(error, "fenced_node") || self === null) return false;
      // Of two that fence each other at once one is told so by the database only: its fence was put by a dead one.
      const isMarked = cluster.database.statements
        .readHeartbeats()
        .some(({ registration, isMarked }) => isMarked && sameRegistration(registration, self));
      const isFenced = isMarked || checker.state.registration(self)?.state !== "live";
      if (isFenced) world.trace.count("node learns that it is fenced");
      return isFenced;
    };

    const start = async (): Promise<void> => {
      const opened = await openWal(options, place, store, random);
      const components: NodeDeps = { ...base, wal: substitutes.wal?.(opened, base) ?? opened };
      core = await NodeCore.open(substitutes.components?.(components) ?? components);
      substitutes.core?.(core, components);
      void core.failed.then((error) => stopped.resolve({ error }));
      const pico = options.cluster === null ? null : addressOf(nodeId);
      await core.start({ pico, durableStreams: null, admin: null });
    };
    const built: BuiltNode = {
      get service() {
        return core?.streams ?? null;
      },
      // A node that is alone is asked without a look at its router.
      get router() {
        return options.cluster === null ? null : (core?.router ?? null);
      },
      get registration() {
        return core?.metadata.registration ?? null;
      },
      get orders(): NodeOrders | null {
        if (core?.isReady !== true) return null;
        const node = core;
        const { metadata } = node;
        return {
          transfer: (name, toNode) => requestTransfer(node, clock, { stream: name, toNode }),
          setSlots: (id, slots) => setNodeSlots(metadata, id, slots, nodeId),
          removeNode: (id) => removeNode(node, id),
        };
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
        // Nothing is applied yet.
        if (index === 0) return;
        checker.checkHash(process.name, index, hash);
      },
    };
    return built;
  };

  function settingsOf(options: SimulationOptions, nodeId: number): NodeCoreSettings {
    return {
      // Those of the node have the same names there; the others are nothing to it.
      ...options,
      nodeId,
      nodeEpoch: null,
      clusterId: CLUSTER_ID,
      slots: 1,
      failoverTimeoutMs: options.cluster?.failoverTimeoutMs ?? 5000,
      recoveryBatchBytes: options.cluster?.recoveryBatchBytes[nodeId - 1] ?? RECOVERY_BATCH_BYTES,
      scrubIntervalMs: 0,
    };
  }
}

/** Whether a lock proves the death of whoever had the node id before. */
function hasLifeLock(options: SimulationOptions, nodeId: number): boolean {
  return options.cluster === null || options.cluster.database === "sqlite" || walKindOf(options, nodeId) === "local";
}

export async function openWal(
  options: SimulationOptions,
  place: NodePlace,
  store: SimObjectStore,
  random: NodeDeps["random"],
): Promise<WalStore> {
  const directory = new SimLocalDirectory(place.world, place.process, place.disk, options.disk);
  if (walKindOf(options, place.nodeId) === "local") {
    return LocalDiskWal.open({ directory, random, firstFileBytes: options.walFileBytes, fileBytes: options.walFileBytes * 2 });
  }
  // The lock of the node id, which the product keeps beside a database in a file.
  if (hasLifeLock(options, place.nodeId)) await directory.lock();
  return new ObjectWal(store, CLUSTER_ID);
}
