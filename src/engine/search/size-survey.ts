/**
 * Estimates the stored bytes of all streams at once. It reads the index of each shared object and no records, so its requests do not
 * grow with the number of streams. A block counts towards the stream that it starts with, so an estimate can be off by one block for
 * each object, and a small stream may have none. `StreamSizes` measures a single stream more closely.
 */
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { unavailable } from "../../lib/errors.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { LogCache } from "../log-cache/log-cache.ts";
import { retainedRangeOf } from "../objects/retained-range.ts";
import { type ObjectReader, shareFrom } from "../read/object-reader.ts";

const CONCURRENT_OBJECTS_MAX = 16;
const PENDING_STREAMS_PER_STEP = 256;

export interface SizeSurveyDeps {
  readonly clock: Clock;
  readonly view: View;
  readonly cache: Pick<LogCache, "pendingStreamIds" | "pendingBytes" | "firstPendingPosition">;
  readonly objects: Pick<ObjectReader, "recordBlocks" | "describe">;
}

export class SizeSurvey {
  /** By the id of a stream or of a compacted base. It keeps what was counted if `run` fails. */
  readonly bytesById = new Map<number, number>();
  readonly #deps: SizeSurveyDeps;
  readonly #slices: TimeSlicer;

  constructor(deps: SizeSurveyDeps) {
    this.#deps = deps;
    this.#slices = new TimeSlicer(deps.clock);
  }

  /** If an object cannot be read, it counts the others and then throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { view } = this.#deps;
    await this.#countPending();
    // Both lists are taken in one turn, because a merge moves records from one kind to the other.
    const shared = [...view.sharedObjects()];
    const dedicated = [...view.streamIdsWithDedicatedObjects()].flatMap((streamId) => view.dedicatedObjectsOf(streamId));
    for (const { summary } of dedicated) {
      if (summary !== null) this.#countRetained(summary.first.streamId, summary.first.offset, summary.last.offset + 1, summary.sizeBytes);
      await this.#slices.step(0);
    }
    const failures: unknown[] = [];
    await mapConcurrently(shared, CONCURRENT_OBJECTS_MAX, async (object) => {
      signal.throwIfAborted();
      await this.#countShared(object).catch((error) => failures.push(error));
    });
    if (failures.length > 0) throw failures[0];
  }

  async #countPending(): Promise<void> {
    const { cache, view } = this.#deps;
    const streamIds = cache.pendingStreamIds();
    for (let at = 0; at < streamIds.length; at += PENDING_STREAMS_PER_STEP) {
      const firstPosition = cache.firstPendingPosition();
      for (const streamId of streamIds.slice(at, at + PENDING_STREAMS_PER_STEP)) {
        const retained = retainedRangeOf(view, streamId);
        if (retained !== null) this.bytesById.set(streamId, cache.pendingBytes(streamId, retained.start, firstPosition));
      }
      await this.#slices.step(0);
    }
  }

  async #countShared(object: ObjectEntry): Promise<void> {
    const { objects } = this.#deps;
    const blocks = await objects.recordBlocks(object);
    if (blocks === "object_missing") throw unavailable(`${objects.describe(object)} is missing`);
    for (const [at, { streamId, offset, length }] of blocks.entries()) {
      const next = blocks[at + 1];
      this.#countRetained(streamId, offset, next?.streamId === streamId ? next.offset : offset + 1, length);
    }
    await this.#slices.step(0);
  }

  /** `bytes` is the size of the offsets `[start, end)`. */
  #countRetained(streamId: number, start: number, end: number, bytes: number): void {
    const retained = retainedRangeOf(this.#deps.view, streamId);
    if (retained === null) return;
    const share = shareFrom(retained.start, start, end) - shareFrom(retained.end, start, end);
    if (share > 0) this.bytesById.set(streamId, (this.bytesById.get(streamId) ?? 0) + bytes * share);
  }
}
