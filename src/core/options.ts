/** What a node is given: its settings, and the seams through which it meets the world. */

import type { LifeLock } from "../backends/incarnation-lock.ts";
import type { CompactionSettings } from "../engine/compaction/settings.ts";
import type { EngineSettings } from "../engine/engine.ts";
import type { WalStore } from "../engine/wal/wal-store.ts";
import type { Clock } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { RoutingMode } from "../ownership/router.ts";
import type { SqlStore } from "../sql/sql-store.ts";
import type { ObjectStore } from "../storage/object-store.ts";

export interface NodeCoreSettings extends EngineSettings {
  readonly nodeId: number;
  /** Null: max(now, last registered + 1). */
  readonly nodeEpoch: number | null;
  /** Holds where no operator has set others since the last start with the same. */
  readonly slots: number;
  readonly failoverTimeoutMs: number;
  /** The WAL is this process's alone, and gone with it. @default false */
  readonly isWalPrivate?: boolean;
  readonly blockCacheBytes: number;
  /** @default "redirect" */
  readonly routing?: RoutingMode;
  /** What a store lacks of a former life's WAL, or of the newest data objects, is given up. @default false */
  readonly acceptsMissing?: boolean;
  /** The command log is mirrored into the store. @default false */
  readonly isMirrored?: boolean;
  /** See `MirrorOptions`. */
  readonly mirrorSnapshotLogBytes?: number;
  /** Between two scrubs by themselves; 0: none. */
  readonly scrubIntervalMs: number;
  /** @default COMPACTION_SETTINGS */
  readonly compaction?: CompactionSettings;
  /** Of another node's WAL, or a long one of a former life, uploaded at a time. @default RECOVERY_BATCH_BYTES */
  readonly recoveryBatchBytes?: number;
}

export interface NodeCoreComponents {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly sql: SqlStore;
  readonly store: ObjectStore;
  readonly wal: WalStore;
  readonly settings: NodeCoreSettings;
  /** Where it does not prove the predecessor dead, a start waits until that one's heartbeat has stood still for the failover limit. */
  readonly lifeLock: LifeLock;
}

/** Another process may fence this one and go on with its WAL. */
export function canBeTakenOver({ wal, settings }: Pick<NodeCoreComponents, "wal" | "settings">): boolean {
  return wal.kind !== "local" && settings.isWalPrivate !== true;
}
