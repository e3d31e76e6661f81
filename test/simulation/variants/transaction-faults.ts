/** Variants of a stream's part in transactions. */
import { PageBuilder } from "../../../src/engine/read/page-builder.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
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
