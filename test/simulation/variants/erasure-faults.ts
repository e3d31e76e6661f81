/** Variants that each overlook one of the places where an erased record can remain. */
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ClusterStreams } from "../../../src/services/cluster/cluster-streams.ts";
import { ErasedJobRemoval } from "../../../src/services/queues/service/erased-job-removal.ts";
import { SimFileStore } from "../backends/sim-file-store.ts";
import { TemporaryFiles } from "../backends/temporary-files.ts";
import { patchMethod } from "./patch-method.ts";

/** A queue keeps its erased jobs, and trusts the records that it has read ahead. Either protection alone would hide the other's absence. */
export function keepReadAhead(): () => void {
  const restoreCheck = patchMethod(ClusterStreams.prototype, "mayBeErased", () => () => false);
  const restoreRemoval = patchMethod(ErasedJobRemoval.prototype, "removeSome", () => async () => true);
  return () => {
    restoreCheck();
    restoreRemoval();
  };
}

/** The local WAL counts as cleared once its segments are trimmed. */
export function keepRecycledWalFiles(): () => void {
  return patchMethod(LocalDiskWal.prototype, "renew", () => async () => {});
}

/** A listing of a table's directory shows no data files, so only those that a snapshot names are ever deleted. */
export function keepStrayTableFiles(): () => void {
  return patchMethod(
    SimFileStore.prototype,
    "list",
    (real) =>
      async function (this: SimFileStore, prefix, page) {
        const { objects, next } = await real.call(this, prefix, page);
        return { objects: objects.filter(({ key }) => !key.endsWith(".parquet")), next };
      },
  );
}

export function keepTemporaryFiles(): () => void {
  return patchMethod(TemporaryFiles.prototype, "removeThrough", () => async () => true);
}
