/** Finds out what the indexes of data objects and the list of payloads tell about the sizes in a queue's source. It reads no records. */
import { OBJECT_LIST_LIMIT_MAX } from "../../../domain/limits.ts";
import type { Run } from "../../../engine/cleaning/offset-runs.ts";
import type { Engine } from "../../../engine/engine.ts";
import type { BlockSize } from "../../../engine/read/object-reader.ts";
import type { ObjectStore } from "../../../io/storage/object-store.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { scopePrefix } from "../../../metadata/state/payload-key.ts";
import { scopeIdOf } from "../../../metadata/state/payload-scope.ts";
import { intactFromOf } from "../../../metadata/state/thinned-base.ts";

export interface KnownSizesDeps {
  readonly clusterId: string;
  readonly metadata: Pick<Metadata, "view">;
  readonly engine: Pick<Engine, "sizes">;
  readonly store: Pick<ObjectStore, "list">;
}

/** A range of offsets, and the id of the stream or base under which it is stored. */
interface StoredRange extends Run {
  readonly streamId: number;
}

/** Lists the blocks that hold nothing but the stream's records from its trim point to `end`, in order. */
export async function blocksBelow({ engine }: KnownSizesDeps, entry: StreamEntry, end: number): Promise<BlockSize[]> {
  const lists = storedRangesOf(entry, end).map(({ streamId, from, to }) => engine.sizes.listBlocks(streamId, from, to));
  return (await Promise.all(lists)).flat();
}

/** True only if the records from the trim point to `end` have no payloads, and take fewer than `bytes` before compression. */
export async function isSmallerThan(deps: KnownSizesDeps, entry: StreamEntry, end: number, bytes: number): Promise<boolean> {
  if (mayHavePayloads(deps, entry)) return false;
  let bytesLeft = bytes;
  for (const { streamId, from, to } of storedRangesOf(entry, end)) {
    bytesLeft -= await deps.engine.sizes.blockBytesUpTo(streamId, from, to, bytesLeft);
  }
  return bytesLeft > 0;
}

/** Returns the size of all payloads of the stream or its topic, or infinity if one request cannot list them. */
export async function payloadBytesMaxOf(deps: KnownSizesDeps, entry: StreamEntry): Promise<number> {
  if (!mayHavePayloads(deps, entry)) return 0;
  const page = await deps.store.list(scopePrefix(deps.clusterId, scopeIdOf(entry)), { after: null, limit: OBJECT_LIST_LIMIT_MAX });
  return page.next === null ? page.objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) : Number.POSITIVE_INFINITY;
}

function mayHavePayloads({ metadata }: KnownSizesDeps, entry: StreamEntry): boolean {
  return metadata.view.payloadScope(scopeIdOf(entry)) !== null;
}

function storedRangesOf(entry: StreamEntry, end: number): StoredRange[] {
  const { streamId, startOffset, base } = entry;
  const intactFrom = intactFromOf(entry);
  const inBase = base === undefined ? [] : [{ streamId: base.streamId, from: startOffset, to: intactFrom }];
  return [...inBase, { streamId, from: intactFrom, to: end }].filter(({ from, to }) => from < to);
}
