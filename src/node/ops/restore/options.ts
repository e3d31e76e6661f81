/** The options and progress reports that all steps of a restore share. */
import type { WalStore } from "../../../engine/wal/wal-store.ts";
import type { SqlStore } from "../../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../../io/storage/object-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";

export interface RestoreOptions {
  readonly store: ObjectStore;
  readonly wal: WalStore;
  /** Opens an empty database, discarding the one from any previous call. */
  readonly openDatabase: () => Promise<SqlStore>;
  /** Is given the complete database, before that is closed. */
  readonly onRestored?: (sql: SqlStore, clusterIdentity: string) => Promise<void>;
  readonly clusterId: string;
  readonly nodeId: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** Finish the restore even if some data is permanently lost. */
  readonly isForced: boolean;
  readonly onProgress: (progress: RestoreProgress) => void;
}

export interface RestoreProgress {
  readonly step: "snapshot" | "log" | "wal" | "objects" | "mirror";
  /** Counts rows for `snapshot` and `log`, bytes for `wal` and objects for `objects`. Always 0 for `mirror`. */
  readonly done: number;
}
