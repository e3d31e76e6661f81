/** Variants of the parts that streams, groups and the coordinator have in transactions. */
import { PageBuilder } from "../../../src/engine/read/page-builder.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { Coordinator as GroupCoordinator } from "../../../src/services/groups/coordinator/coordinator.ts";
import { Coordinator } from "../../../src/services/transactions/coordinator.ts";
import { patchMethod } from "./patch-method.ts";

/** A read skips nothing. */
export function showAborted(): () => void {
  return patchMethod(PageBuilder.prototype, "skip", () => (_ranges, limit) => limit);
}

/** One of the streams takes every marker for an abort. */
export function tearCommits({ streams: { transactions } }: NodeCore): void {
  const writeMarker = transactions.writeMarker.bind(transactions);
  transactions.writeMarker = (streamId, marker) => writeMarker(streamId, { ...marker, isCommit: marker.isCommit && streamId % 2 === 0 });
}

/** A stream acknowledges the markers of aborts without storing them. */
export function loseAborts({ streams: { transactions } }: NodeCore): void {
  const writeMarker = transactions.writeMarker.bind(transactions);
  transactions.writeMarker = async (streamId, marker) => (marker.isCommit ? writeMarker(streamId, marker) : undefined);
}

/** A group takes every marker for a commit. */
export function commitAbortedOffsets({ groups: { transactional } }: NodeCore): void {
  const end = transactional.end.bind(transactional);
  transactional.end = (group, marker) => end(group, { ...marker, isCommit: true });
}

/** A group's new coordinator does not know the pending offsets. */
export function forgetPendingOffsets(): () => void {
  return patchMethod(GroupCoordinator, "load", (load) => async (deps, streamName) => {
    const coordinator = await load(deps, streamName);
    for (const { producerId } of coordinator.pending.all()) coordinator.pending.apply({ endedProducerId: producerId });
    return coordinator;
  });
}

/** The coordinator ignores which connection an EndTxn came on. */
export function acceptLateEnd(): () => void {
  return patchMethod(
    Coordinator.prototype,
    "endTransaction",
    (endTransaction) =>
      function (this: Coordinator, request) {
        return endTransaction.call(this, request, {});
      },
  );
}
