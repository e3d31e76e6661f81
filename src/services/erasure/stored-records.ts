/** Works out where the records of an erasure may be stored: under which ids, and in which data objects. */
import { keyMatcher } from "../../domain/erased-keys.ts";
import type { RecordSelection } from "../../engine/merging/erasing.ts";
import { retainedRangeOf } from "../../engine/objects/retained-range.ts";
import type { OffsetRange } from "../../engine/objects/writer.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import type { ErasureEnd, ErasureTarget } from "../../metadata/commands/erasure-commands.ts";
import { isCompacted } from "../../metadata/commands/stream-options.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import { queuesOf } from "../queues/definitions/directory.ts";

export class StoredRecords implements RecordSelection {
  readonly isErased: (key: Uint8Array) => boolean;
  /** By the id of a stream or a base. */
  readonly #ends = new Map<number, number>();
  /** Ascending. */
  readonly #streamIds: readonly number[];
  /**
   * Earlier or discarded bases, and removed segments, have left records under ids that the view no longer has. All such ids are then
   * searched. Some are those of other streams, but a merge drops their records in any case.
   */
  readonly #searchesUnknownIds: boolean;

  constructor(
    private readonly view: View,
    scopeId: number,
    target: ErasureTarget,
    sources: readonly ErasureEnd[],
  ) {
    this.isErased = keyMatcher(target);
    let hasBase = false;
    for (const { streamId, endOffset } of [...target.ends, ...sources]) {
      const base = view.streamById(streamId)?.base;
      this.#ends.set(streamId, endOffset);
      if (base !== undefined) this.#ends.set(base.streamId, endOffset);
      hasBase ||= base !== undefined;
    }
    this.#streamIds = [...this.#ends.keys()].sort((left, right) => left - right);
    const scope = tableExportOf(view, scopeId);
    const isCleaned = scope !== null && (isCompacted(scope.settings) || queuesOf(view, scope.name).length > 0);
    const hasRemovedSegments = (view.topics.byId(scopeId)?.removedRecords ?? 0) > 0;
    this.#searchesUnknownIds = hasBase || isCleaned || hasRemovedSegments;
  }

  /** Returns the live data objects that may have such a record. */
  objects(): ObjectEntry[] {
    const { view } = this;
    const found = new Set<ObjectEntry>();
    for (const [streamId, end] of this.#ends) for (const entry of view.liveObjectsOf(streamId, 0, end)) found.add(entry);
    if (!this.#searchesUnknownIds) return [...found];
    for (const entry of view.sharedObjects()) found.add(entry);
    for (const streamId of view.streamIdsWithDedicatedObjects()) {
      if (this.#isUnknown(streamId)) for (const entry of view.dedicatedObjectsOf(streamId)) found.add(entry);
    }
    return [...found];
  }

  /** Whether the object may have records that readers get, and not only those under unknown ids. */
  mayHaveReadable(entry: ObjectEntry): boolean {
    return this.#ends.entries().some(([streamId, end]) => this.view.liveObjectsOf(streamId, 0, end).includes(entry));
  }

  nextStreamId(streamId: number): number | null {
    return this.#searchesUnknownIds ? streamId : (this.#streamIds.find((searched) => searched >= streamId) ?? null);
  }

  endOf(streamId: number): number {
    return this.#ends.get(streamId) ?? (this.#searchesUnknownIds && this.#isUnknown(streamId) ? Number.POSITIVE_INFINITY : 0);
  }

  /** Users compare the count with what they could read, so it leaves out the copies that only wait for a merge. */
  countedRangeOf(streamId: number): OffsetRange | null {
    return this.#ends.has(streamId) ? retainedRangeOf(this.view, streamId) : null;
  }

  #isUnknown(streamId: number): boolean {
    return (this.view.streamById(streamId) ?? this.view.streamOfBase(streamId)) === null;
  }
}
