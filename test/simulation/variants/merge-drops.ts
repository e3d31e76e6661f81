/** Variants in which merging drops data that it must keep. */

import { DataObjectWriter } from "../../../src/engine/objects/writer.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";

/** Drops the tail states of the merged streams. */
export function dropTailStates(): () => void {
  const { startPart } = DataObjectWriter.prototype;
  DataObjectWriter.prototype.startPart = function (this: DataObjectWriter, streamId, _tail, kept): void {
    startPart.call(this, streamId, null, kept);
  };
  return () => {
    DataObjectWriter.prototype.startPart = startPart;
  };
}

/** The current node, used by the variants below. One variable suffices because runs are sequential. */
let merging: NodeCore | null = null;

export function noteMerging(core: NodeCore): void {
  merging = core;
}

/** Drops the records below a stream's trim point even if forks still read them. */
export function dropWhatForksNeed(): () => void {
  const { startPart } = DataObjectWriter.prototype;
  DataObjectWriter.prototype.startPart = function (this: DataObjectWriter, streamId, tail, kept): void {
    const stream = merging?.metadata.view.streamById(streamId) ?? null;
    const start = stream === null ? 0 : stream.isDeleted ? kept.end : stream.startOffset;
    startPart.call(this, streamId, tail, { start: Math.max(start, kept.start), end: kept.end });
  };
  return () => {
    DataObjectWriter.prototype.startPart = startPart;
  };
}

/** Drops the records below a stream's trim point even if they are not in a file yet. */
export function dropUnexported(): () => void {
  const { startPart } = DataObjectWriter.prototype;
  DataObjectWriter.prototype.startPart = function (this: DataObjectWriter, streamId, tail, kept): void {
    const stream = merging?.metadata.view.streamById(streamId) ?? null;
    const start = stream?.files === undefined || stream.isDeleted || stream.forkCount > 0 ? 0 : stream.startOffset;
    startPart.call(this, streamId, tail, { start: Math.max(start, kept.start), end: kept.end });
  };
  return () => {
    DataObjectWriter.prototype.startPart = startPart;
  };
}
