/**
 * What is known about one incarnation of a stream: the records that were read or acknowledged, whose offsets never change, and
 * lower bounds for its start and tail. Any two observations that contradict each other fail the run, in either order.
 */
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import type { World } from "../world/world.ts";
import { type Batch, identityOf, sameRecord } from "./batch.ts";
import type { StreamIncarnation } from "./stream-history.ts";

/** Bounds that a reader may rely on. None of them ever goes back. */
export interface Floor {
  readonly startOffset: number;
  readonly nextOffset: number;
  readonly isClosed: boolean;
}

const NO_FLOOR: Floor = { startOffset: 0, nextOffset: 0, isClosed: false };

/** The record at an offset. */
interface PlacedRecord {
  readonly batchId: number;
  readonly index: number;
  /** Null until a read or an ack has reported it. */
  timestampMs: number | null;
}

export class StreamModel {
  /** The stream's own records. Those below the fork offset belong to the source. */
  readonly #placed = new Map<number, PlacedRecord>();
  /** Offset of the first record of each batch seen here. */
  readonly #batchStart = new Map<number, number>();
  #floor: Floor = NO_FLOOR;
  #closedTail: number | null = null;
  readonly #floorListeners = new Set<(floor: Floor) => void>();
  /** True time at which a client first learned of the stream's removal, or null if none has. */
  removalKnownMs: number | null = null;
  /** The highest offset that any client has requested a trim to, or that retention has trimmed to. */
  trimRequestedMax = 0;
  /** The time of the latest TTL renewal, in monotonic database time. */
  lastTouchMs: number;

  constructor(
    private readonly world: World,
    readonly incarnation: StreamIncarnation,
    private readonly source: StreamModel | null,
    private readonly batchOf: (batchId: number) => Batch | null,
  ) {
    this.lastTouchMs = incarnation.createdAt.atMs + incarnation.createdAt.setBackMs;
    this.trimRequestedMax = source?.trimRequestedMax ?? 0;
  }

  get floor(): Floor {
    return this.#floor;
  }

  /** Calls `listener` whenever the floor may have risen. Returns a function that unsubscribes. */
  onFloor(listener: (floor: Floor) => void): () => void {
    this.#floorListeners.add(listener);
    return () => this.#floorListeners.delete(listener);
  }

  /** True time at which a client first learned of the stream, or null if none has. */
  knownSinceMs: number | null = null;

  get closedTail(): number | null {
    return this.#closedTail;
  }

  /** The first offset that is not shared with a fork source. */
  get baseOffset(): number {
    return this.incarnation.fork?.offset ?? 0;
  }

  get label(): string {
    return `${this.incarnation.name} (id ${this.incarnation.streamId})`;
  }

  /** Whether a record of the batch was seen here. */
  holds(batchId: number): boolean {
    return this.#batchStart.has(batchId);
  }

  batchStart(batchId: number): number | null {
    return this.#batchStart.get(batchId) ?? null;
  }

  /** Checks and records the bounds in a response. `before` holds the bounds from when the request was sent. */
  see(seen: Floor, before: Floor, what: string): void {
    const { world, label } = this;
    world.check(
      seen.startOffset >= before.startOffset,
      () => `${what} of ${label}: start ${seen.startOffset} fell below ${before.startOffset}`,
    );
    world.check(seen.nextOffset >= before.nextOffset, () => `${what} of ${label}: tail ${seen.nextOffset} fell below ${before.nextOffset}`);
    world.check(seen.isClosed || !before.isClosed, () => `${what} of ${label}: open again after it was closed`);
    world.check(
      seen.startOffset <= seen.nextOffset,
      () => `${what} of ${label}: start ${seen.startOffset} is above tail ${seen.nextOffset}`,
    );
    world.check(
      seen.startOffset <= this.trimRequestedMax,
      () => `${what} of ${label}: start ${seen.startOffset}, but no client trimmed beyond ${this.trimRequestedMax}`,
    );
    this.#floor = {
      startOffset: Math.max(this.#floor.startOffset, seen.startOffset),
      nextOffset: Math.max(this.#floor.nextOffset, seen.nextOffset),
      isClosed: this.#floor.isClosed || seen.isClosed,
    };
    for (const listener of this.#floorListeners) listener(this.#floor);
    if (seen.isClosed) this.seeClosedAt(seen.nextOffset, what);
    const closedTail = this.#closedTail;
    world.check(
      closedTail === null || seen.nextOffset <= closedTail,
      () => `${what} of ${label}: tail ${seen.nextOffset} beyond the close at ${closedTail}`,
    );
  }

  /** Records that the stream is closed at `tail`. */
  seeClosedAt(tail: number, what: string): void {
    const known = this.#closedTail;
    this.world.check(known === null || known === tail, () => `${what} of ${this.label}: closed at ${tail}, and before at ${known}`);
    this.world.check(
      tail >= this.#floor.nextOffset,
      () => `${what} of ${this.label}: closed at ${tail}, below the tail ${this.#floor.nextOffset}`,
    );
    this.#closedTail = tail;
    // A node reports a close only after the close and all earlier records are durable.
    this.#floor = { ...this.#floor, nextOffset: tail, isClosed: true };
  }

  /** Records that the whole batch starts at `startOffset`. */
  placeBatch(batch: Batch, startOffset: number, timestampMs: number | null): void {
    for (let index = 0; index < batch.plan.count; index++) this.#place(startOffset + index, batch.plan.batchId, index, timestampMs);
    this.see(
      { ...this.#floor, nextOffset: Math.max(this.#floor.nextOffset, startOffset + batch.plan.count) },
      NO_FLOOR,
      "acknowledged append",
    );
  }

  /** Checks a record that a reader received from this stream. */
  seeRecord(record: StoredRecord): void {
    const { world, label } = this;
    if (this.source !== null && record.offset < this.baseOffset) {
      this.source.seeRecord(record);
      return;
    }
    const { fork } = this.incarnation;
    if (fork !== null && this.#isPartial(record.offset)) {
      this.#seePartial(record, fork.requestedSubOffset);
      return;
    }
    const identity = identityOf(record);
    const batch = identity === null ? null : this.batchOf(identity.batchId);
    if (identity === null || batch === null) throw world.failed(`read of ${label}: the record at ${record.offset} was never written`);
    world.check(
      batch.plan.name === this.incarnation.name,
      () => `read of ${label}: the record at ${record.offset} belongs to ${batch.plan.name}`,
    );
    world.check(
      batch.status !== "rejected",
      () => `read of ${label}: the record at ${record.offset} belongs to batch ${identity.batchId}, which was rejected`,
    );
    world.check(
      sameRecord(record, batch.record(identity.index)),
      () => `read of ${label}: the record at ${record.offset} differs from what batch ${identity.batchId} wrote`,
    );
    this.#place(record.offset, identity.batchId, identity.index, record.timestampMs);
    if (batch.plan.closes) this.seeClosedAt(record.offset - identity.index + batch.plan.count, "read");
  }

  /**
   * Whether the record is a prefix of a source record. A record that is taken whole belongs to the source, and the fork begins
   * after it.
   */
  #isPartial(offset: number): boolean {
    const { fork, settings } = this.incarnation;
    if (fork === null || fork.requestedSubOffset === 0 || offset !== fork.offset || offset !== fork.requestedOffset) return false;
    return !settings.contentType.includes("json");
  }

  #seePartial(record: StoredRecord, bytes: number): void {
    const placed = this.source?.placedAt(record.offset) ?? null;
    const whole = placed === null ? null : (this.batchOf(placed.batchId)?.record(placed.index) ?? null);
    // The source's record may have been trimmed before any client read it.
    if (whole === null) return;
    const expected = (whole.body ?? new Uint8Array(0)).subarray(0, bytes);
    this.world.check(
      record.body !== null && Buffer.compare(record.body, expected) === 0,
      () => `read of ${this.label}: the partial record at ${record.offset} is not the first ${bytes} bytes of the source's`,
    );
  }

  placedAt(offset: number): PlacedRecord | null {
    if (this.source !== null && offset < this.baseOffset) return this.source.placedAt(offset);
    return this.#placed.get(offset) ?? null;
  }

  #place(offset: number, batchId: number, index: number, timestampMs: number | null): void {
    const { world, label } = this;
    const start = this.#batchStart.get(batchId);
    world.check(
      start === undefined || start === offset - index,
      () => `${label}: batch ${batchId} is at ${start} and again at ${offset - index}`,
    );
    world.check(
      this.#closedTail === null || offset < this.#closedTail,
      () => `${label}: a record at ${offset}, after the close at ${this.#closedTail}`,
    );
    this.#batchStart.set(batchId, offset - index);
    const placed = this.#placed.get(offset);
    if (placed === undefined) {
      this.#placed.set(offset, { batchId, index, timestampMs });
      return;
    }
    world.check(
      placed.batchId === batchId && placed.index === index,
      () => `${label}: offset ${offset} held record ${placed.batchId}.${placed.index}, now ${batchId}.${index}`,
    );
    world.check(
      placed.timestampMs === null || timestampMs === null || placed.timestampMs === timestampMs,
      () => `${label}: the timestamp at ${offset} was ${placed.timestampMs}, now ${timestampMs}`,
    );
    placed.timestampMs ??= timestampMs;
  }

  /** Checks that a full read found every record that was acknowledged or read before. */
  checkWhole(startOffset: number, nextOffset: number): void {
    const { world, label } = this;
    for (const [batchId, start] of this.#batchStart) {
      const batch = this.batchOf(batchId);
      if (batch === null) continue;
      const end = start + batch.plan.count;
      world.check(end <= nextOffset, () => `${label}: batch ${batchId} at ${start} is cut at the tail ${nextOffset}`);
      for (let offset = Math.max(start, startOffset); offset < end; offset++) {
        const placed = this.#placed.get(offset);
        world.check(placed?.batchId === batchId, () => `${label}: batch ${batchId} at ${start} is missing its record at ${offset}`);
      }
      if (batch.plan.isCreate) world.check(start === this.firstOwnOffset, () => `${label}: its initial records are at ${start}`);
    }
  }

  /** The offset of the create's initial records. */
  get firstOwnOffset(): number {
    return this.#isPartial(this.baseOffset) ? this.baseOffset + 1 : this.baseOffset;
  }
}
