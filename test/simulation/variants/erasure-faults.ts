/** Variants that each overlook one of the places where an erased record can remain, or that erase too much. */
import { sourceTagOf } from "../../../src/domain/copy-origins.ts";
import { ORIGINS_HEADER } from "../../../src/domain/origins-header.ts";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ClusterStreams } from "../../../src/services/cluster/cluster-streams.ts";
import { TargetMatcher } from "../../../src/services/erasure/target-matcher.ts";
import { textHeader } from "../../../src/services/queues/definitions/record-headers.ts";
import { ErasedJobRemoval } from "../../../src/services/queues/service/erased-job-removal.ts";
import { SimFileStore } from "../backends/sim-file-store.ts";
import { TemporaryFiles } from "../backends/temporary-files.ts";
import { ORDERS, RETURNS } from "../scenario/job-erasure-options.ts";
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

/** No stored record counts as a copy of an erased job. */
export function keepCopies(): () => void {
  return replaceOrigins([]);
}

/** Every stored record of the key counts as a copy of an erased job, whichever job it was made of. */
export function eraseCopiesByKey(): () => void {
  return replaceOrigins([ORDERS, RETURNS]);
}

/** Lets the search of the data objects take each record for a copy of the first job of these sources. */
function replaceOrigins(sources: readonly string[]): () => void {
  const headers = [textHeader(ORIGINS_HEADER, sources.map((source) => `${sourceTagOf(source)}-0-0-0`).join(" "))];
  return patchMethod(
    TargetMatcher.prototype,
    "targetsOf",
    (real) =>
      function (this: TargetMatcher, streamId, cursor) {
        const { batch, offset, keyStart, keyLength } = cursor;
        const record = () => ({ ...cursor.record(), headers });
        return real.call(this, streamId, { batch, offset, keyStart, keyLength, record } as typeof cursor);
      },
  );
}
