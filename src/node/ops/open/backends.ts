/** The backends of a node that serves a backup. They replace `openBackends`, so the node opens no file, bucket or database by itself. */
import { ObjectWal } from "../../../engine/wal/stores/object.ts";
import { DiskSpace } from "../../../io/disk/disk-space.ts";
import { MemoryObjectStore } from "../../../io/storage/memory-object-store.ts";
import { MeteredObjectStore, StoreMetrics } from "../../../io/storage/metered-object-store.ts";
import { LazyFileStore } from "../../backends/file-store.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../backends/incarnation-lock.ts";
import type { Backends, OpenedBackends } from "../../backends/open.ts";
import type { Settings } from "../../config/settings.ts";
import { LocalFiles } from "../../consistency/moved-files.ts";
import type { CopyDeps } from "../backup/core/setup.ts";

/** The caller closes the database and the store. */
export function memoryBackends(
  { clock, log }: CopyDeps,
  { clusterId, storage, wal }: Settings,
  { sql, store }: Pick<Backends, "sql" | "store">,
): OpenedBackends {
  const counts = new StoreMetrics(clock);
  return {
    sql,
    store: new MeteredObjectStore(store, counts, log),
    storeStats: counts.stats,
    wal: new ObjectWal(new MemoryObjectStore(clock), clusterId, wal.parameters.inFlightMax),
    fileStore: new LazyFileStore(storage, log),
    incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
    space: new DiskSpace({ disks: [], clock, log }),
    localFiles: new LocalFiles(),
    close: async () => {},
  };
}
