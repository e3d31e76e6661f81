/**
 * The model of what the cluster has promised so far. Actors report their requests and responses to it. It compares each
 * response with everything known before, and fails the run at the first contradiction. It never calls a node itself.
 *
 * A request's span runs from sending to the response. The bounds that held when it was sent (`Span.floors`) must still hold in
 * the response, and the stream incarnation in the response must have existed at some time during the span.
 */
import type { PicoError } from "../../../src/lib/errors.ts";
import type {
  AppendResult,
  CreateRequest,
  CreateResult,
  ReadPage,
  StreamInfo,
  WaitOutcome,
} from "../../../src/services/streams/stream-service.ts";
import type { World } from "../world/world.ts";
import { Batch, type BatchPlan } from "./batch.ts";
import type { DatabaseTime, StreamHistory, StreamIncarnation } from "./stream-history.ts";
import { type Floor, StreamModel } from "./stream-model.ts";

export interface Span {
  readonly name: string;
  readonly startMs: number;
  /** The time from which a TTL counts: when the request was sent or, for a write, when the node acknowledged it. */
  renewedAt: DatabaseTime;
  /** By stream id: the bounds that held when the request was sent. */
  readonly floors: ReadonlyMap<number, Floor>;
}

const NO_FLOOR: Floor = { startOffset: 0, nextOffset: 0, isClosed: false };

/**
 * How far a node's estimate of the database time may be off, due to response latency and drift. A stream may expire this much
 * too early.
 */
const EXPIRY_TOLERANCE_MS = 1000;

export class Model {
  readonly #batches: Batch[] = [];
  readonly #streams = new Map<number, StreamModel>();
  /** Acknowledged batches for which it is unknown which incarnation of the stream received them. */
  readonly #unsettled: { readonly batch: Batch; readonly startOffset: number; readonly candidates: readonly StreamIncarnation[] }[] = [];
  /** Names that a client has tried to close or to create closed. */
  readonly #closersOf = new Set<string>();
  readonly #trimRequestedMax = new Map<string, number>();

  constructor(
    private readonly world: World,
    private readonly history: StreamHistory,
    /** How far, in true time, a list may lag behind earlier responses. */
    private readonly listLagMs: () => number = () => 0,
  ) {}

  plan(plan: Omit<BatchPlan, "batchId">): Batch {
    const batch = new Batch({ ...plan, batchId: this.#batches.length });
    this.#batches.push(batch);
    if (plan.closes) this.#closersOf.add(plan.name);
    return batch;
  }

  batchesOf(name: string): readonly Batch[] {
    return this.#batches.filter((batch) => batch.plan.name === name);
  }

  /** Whether a record of the batch was seen in any incarnation of its stream. */
  isPlaced({ plan }: Batch): boolean {
    return this.history.incarnationsOf(plan.name).some(({ streamId }) => this.stream(streamId).holds(plan.batchId));
  }

  begin(name: string): Span {
    const floors = new Map<number, Floor>();
    for (const incarnation of this.history.incarnationsOf(name)) floors.set(incarnation.streamId, this.stream(incarnation.streamId).floor);
    return { name, startMs: this.world.nowMs, renewedAt: this.history.databaseNow(), floors };
  }

  /** Passes through the result of a write, and records when the node acknowledged it. */
  async noteAcknowledgement<T>(span: Span, response: Promise<T>): Promise<T> {
    const result = await response;
    // A pause can fall between a write and its acknowledgement, and another node may have taken over the stream meanwhile.
    if (this.world.scheduler.lastResumeMs < span.startMs) span.renewedAt = this.history.databaseNow();
    return result;
  }

  /** The number of incarnations that the name has had so far. */
  incarnationCount(name: string): number {
    return this.history.incarnationsOf(name).length;
  }

  /** The highest known tail of any incarnation of the name. */
  knownTail(name: string): number {
    return Math.max(0, ...this.history.incarnationsOf(name).map((incarnation) => this.stream(incarnation.streamId).floor.nextOffset));
  }

  /** Returns the model of a stream, which must exist in the command log. */
  stream(streamId: number): StreamModel {
    const known = this.#streams.get(streamId);
    if (known !== undefined) return known;
    const incarnation = this.history.incarnation(streamId);
    if (incarnation === null) throw this.world.failed(`a node reported stream ${streamId}, which is not in the command log`);
    const source = incarnation.fork === null ? null : this.stream(incarnation.fork.sourceId);
    const stream = new StreamModel(this.world, incarnation, source, (batchId) => this.#batches[batchId] ?? null);
    stream.trimRequestedMax = Math.max(stream.trimRequestedMax, this.#trimRequestedMax.get(incarnation.name) ?? 0);
    this.#streams.set(streamId, stream);
    return stream;
  }

  willClose(name: string): void {
    this.#closersOf.add(name);
  }

  willTrim(name: string, offset: number): void {
    this.#trimRequestedMax.set(name, Math.max(offset, this.#trimRequestedMax.get(name) ?? 0));
    for (const incarnation of this.history.incarnationsOf(name)) {
      const stream = this.stream(incarnation.streamId);
      stream.trimRequestedMax = Math.max(stream.trimRequestedMax, offset);
    }
  }

  sawInfo(span: Span, info: StreamInfo, what: string): StreamModel {
    const stream = this.stream(info.streamId);
    const { incarnation } = stream;
    this.world.check(incarnation.name === info.name, () => `${what}: stream ${info.streamId} is ${incarnation.name}, not ${info.name}`);
    this.world.check(
      incarnation.removedMs === null || incarnation.removedMs >= span.startMs || incarnation.isRemovalUnseen,
      () => `${what} of ${stream.label}: succeeded, although it was removed at ${incarnation.removedMs} and requested at ${span.startMs}`,
    );
    this.world.check(
      !info.isClosed || incarnation.isCreatedClosed || this.#closersOf.has(info.name),
      () => `${what} of ${stream.label}: closed, but no client closed it`,
    );
    stream.knownSinceMs ??= this.world.nowMs;
    stream.see(info, span.floors.get(info.streamId) ?? NO_FLOOR, what);
    return stream;
  }

  sawCreated(span: Span, request: CreateRequest, batch: Batch | null, result: CreateResult): void {
    const { info, isNew } = result;
    const stream = this.sawInfo(span, info, "create");
    if (!isNew) {
      if (batch !== null) this.#reject(batch, "create of an existing stream");
      return;
    }
    const { incarnation } = stream;
    this.world.check(
      incarnation.createdMs >= span.startMs,
      () => `create of ${stream.label} is reported as new, but the stream already existed`,
    );
    this.touched(span, info.streamId);
    if (request.fork !== null) this.#sawForked(request.fork, stream);
    if (batch !== null) {
      batch.status = "acked";
      stream.placeBatch(batch, stream.firstOwnOffset, null);
    }
    if (request.isClosed) stream.seeClosedAt(stream.firstOwnOffset + (batch?.plan.count ?? 0), "create");
  }

  sawCreateRejected(span: Span, request: CreateRequest, error: PicoError, batch: Batch | null): void {
    // For a fork, the error may be about the source and say nothing about the new name.
    if (request.fork === null) this.sawRejection(span, error, "create", batch);
    else if (batch !== null && isCertain(error)) this.#reject(batch, `fork rejected with ${error.code}`);
  }

  #sawForked(requested: NonNullable<CreateRequest["fork"]>, stream: StreamModel): void {
    const { fork } = stream.incarnation;
    if (fork === null) throw this.world.failed(`create of ${stream.label}: requested a fork, but the stream is not one`);
    const isCounted = stream.incarnation.settings.contentType.includes("json");
    const expected = requested.offset === null ? null : requested.offset + (isCounted ? requested.subOffset : 0);
    // If the sub-offset equals the record's length, the fork shares the whole record.
    const isWhole = !isCounted && requested.subOffset > 0 && expected !== null && fork.offset === expected + 1;
    this.world.check(
      expected === null || fork.offset === expected || isWhole,
      () => `create of ${stream.label}: forked at ${fork.offset}, expected ${expected}`,
    );
    this.world.check(fork.sourceName === requested.sourceName, () => `create of ${stream.label}: forked from ${fork.sourceName}`);
  }

  /** Records a successful request that renews the stream's TTL. */
  touched(span: Span, streamId: number): void {
    const stream = this.stream(streamId);
    stream.lastTouchMs = Math.max(stream.lastTouchMs, span.renewedAt.atMs + span.renewedAt.setBackMs);
    this.checkExpiry(stream.incarnation);
  }

  sawPage(span: Span, page: ReadPage, requested: number | null): StreamModel {
    const stream = this.sawInfo(span, page.info, "read");
    const { label } = stream;
    this.world.check(requested === null || page.from === requested, () => `read of ${label} from ${requested} began at ${page.from}`);
    let offset = page.from;
    let timestampMs = 0;
    for (const slice of page.slices) {
      for (const record of slice.batch.records(slice.from)) {
        if (record.offset >= slice.to) break;
        this.world.check(record.offset === offset, () => `read of ${label}: got record ${record.offset}, expected ${offset}`);
        this.world.check(record.timestampMs >= timestampMs, () => `read of ${label}: the timestamp at ${offset} is below the one before`);
        timestampMs = record.timestampMs;
        stream.seeRecord(record);
        offset += 1;
      }
    }
    this.world.check(offset === page.next, () => `read of ${label}: the page goes to ${page.next}, its records to ${offset}`);
    this.world.check(page.next <= page.info.nextOffset, () => `read of ${label}: the page goes beyond the tail`);
    this.world.check(
      page.isUpToDate === page.next >= page.info.nextOffset || !page.isUpToDate,
      () => `read of ${label}: up to date at ${page.next}, but the tail is ${page.info.nextOffset}`,
    );
    this.world.check(
      !page.isEnd || (page.isUpToDate && page.info.isClosed),
      () => `read of ${label}: reported the end before the tail of a closed stream`,
    );
    this.touched(span, page.info.streamId);
    return stream;
  }

  sawAppend(span: Span, batch: Batch, result: AppendResult): void {
    const { plan } = batch;
    if (result.kind === "duplicate") {
      this.world.check(plan.producer !== null, () => `append to ${plan.name}: a duplicate without a producer`);
      this.world.check(
        plan.producer === null || result.producerSeq === null || result.producerSeq >= plan.producer.seq,
        () => `append to ${plan.name}: a duplicate of ${plan.producer?.seq}, but the last one is ${result.producerSeq}`,
      );
      if (batch.status === "open") batch.status = "duplicate";
    } else if (result.kind === "appended") {
      batch.status = "acked";
      this.world.check(
        result.isClosed === plan.closes,
        () => `append to ${plan.name}: closed is ${result.isClosed}, expected ${plan.closes}`,
      );
      this.world.check(
        plan.count === 0 || (result.startOffset !== null && result.nextOffset === result.startOffset + plan.count),
        () => `append to ${plan.name}: ${plan.count} records from ${result.startOffset} to ${result.nextOffset}`,
      );
    }
    const candidates = this.candidates(span);
    this.world.check(candidates.length > 0, () => `append to ${span.name} acknowledged, but the stream did not exist during the request`);
    const only = candidates.length === 1 ? candidates[0] : undefined;
    if (only === undefined) {
      if (result.startOffset !== null) this.#unsettled.push({ batch, startOffset: result.startOffset, candidates });
      return;
    }
    const stream = this.stream(only.streamId);
    if (result.kind === "appended" && result.startOffset !== null) stream.placeBatch(batch, result.startOffset, result.timestampMs);
    const floor = span.floors.get(only.streamId) ?? NO_FLOOR;
    if (result.isClosed) stream.seeClosedAt(result.nextOffset, "append");
    this.world.check(
      result.nextOffset >= floor.nextOffset,
      () => `append to ${stream.label}: tail ${result.nextOffset} fell below ${floor.nextOffset}`,
    );
    this.world.check(result.kind !== "appended" || !floor.isClosed, () => `append to ${stream.label} acknowledged after its close`);
    if (result.kind === "appended") this.touched(span, only.streamId);
  }

  /** The incarnations of the name that existed at some time during the span. */
  candidates(span: Span): readonly StreamIncarnation[] {
    return this.history
      .incarnationsOf(span.name)
      .filter((incarnation) => incarnation.removedMs === null || incarnation.removedMs >= span.startMs);
  }

  /** Checks a response saying that the stream does not exist or was deleted. */
  sawAbsent(span: Span, what: string): void {
    const incarnations = this.history.incarnationsOf(span.name);
    const last = incarnations[incarnations.length - 1];
    if (last === undefined || last.removedMs !== null || last.createdMs >= span.startMs) return;
    // The stream existed throughout the span, so only an expiry that is not yet in the log can explain the response.
    this.#checkDue(last, this.history.databaseNow(), `${what} of ${span.name} reports that it does not exist`);
  }

  /** Checks that an expired stream had reached its deadline. */
  checkExpiry(incarnation: StreamIncarnation): void {
    if (incarnation.expiredAt !== null) this.#checkDue(incarnation, incarnation.expiredAt, "it expired");
  }

  /**
   * Sliding deadlines are checked against monotonic time. If the database clock is set back after a renewal and the owner then
   * dies, the new deadline counts from the end of its registration, on the clock as set back.
   */
  #checkDue(incarnation: StreamIncarnation, at: DatabaseTime, what: string): void {
    const { ttlSeconds, expiresAtMs } = incarnation.settings;
    const stream = this.stream(incarnation.streamId);
    const dueMs = ttlSeconds === null ? expiresAtMs : stream.lastTouchMs + Number(ttlSeconds) * 1000;
    const atMs = ttlSeconds === null ? at.atMs : at.atMs + at.setBackMs;
    this.world.check(
      dueMs !== null && atMs >= dueMs - EXPIRY_TOLERANCE_MS,
      () => `${stream.label}: ${what} at database time ${atMs}, but it was due at ${dueMs} (last renewed at ${stream.lastTouchMs})`,
    );
  }

  /** Checks a rejection that depends on the stream's state. */
  sawRejection(span: Span, error: PicoError, what: string, batch: Batch | null): void {
    const { code } = error;
    if (code === "not_found" || code === "gone") this.sawAbsent(span, what);
    if (code === "closed") this.#sawClosed(span, error, what);
    if (batch !== null && isCertain(error)) this.#reject(batch, `${what} rejected with ${code}`);
  }

  /** Marks the batch as definitely not written, unless an earlier attempt may still succeed. */
  #reject(batch: Batch, what: string): void {
    if (batch.inFlight > 0 || batch.isOpen || batch.status !== "open") return;
    batch.status = "rejected";
    for (const stream of this.#streams.values()) {
      this.world.check(!stream.holds(batch.plan.batchId), () => `${what}, but its records are in ${stream.label}`);
    }
  }

  /** Checks the rejection of a read at offset `requested`. */
  sawPositionRejected(span: Span, error: PicoError, requested: number): void {
    const candidates = this.candidates(span);
    const only = candidates.length === 1 ? candidates[0] : undefined;
    if (only === undefined) return;
    const stream = this.stream(only.streamId);
    const floor = span.floors.get(only.streamId) ?? NO_FLOOR;
    this.world.check(
      error.code !== "bad_request" || requested > floor.nextOffset,
      () => `read of ${stream.label} at ${requested} rejected as above the tail, which was ${floor.nextOffset} before`,
    );
    this.world.check(
      error.code !== "offset_gone" || requested < stream.trimRequestedMax,
      () => `read of ${stream.label} at ${requested} rejected as trimmed, but no client trimmed beyond ${stream.trimRequestedMax}`,
    );
  }

  /**
   * Checks the outcome of a wait. `passedMs` is when the tail was first known to be beyond the offset. `dueMs` is the earliest
   * time at which the wait could time out.
   */
  sawWait(span: Span, streamId: number, offset: number, outcome: WaitOutcome, passedMs: number | null, dueMs: number): void {
    const stream = this.stream(streamId);
    const floor = span.floors.get(streamId) ?? NO_FLOOR;
    if (outcome === "timeout") {
      this.world.check(
        floor.nextOffset <= offset,
        () => `wait on ${stream.label} at ${offset} timed out, but the tail was ${floor.nextOffset} before`,
      );
      this.world.check(!floor.isClosed, () => `wait on ${stream.label} at ${offset} timed out, but it was already closed`);
      this.world.check(passedMs === null || passedMs >= dueMs, () => `wait on ${stream.label} at ${offset} slept through an append`);
    }
    if (outcome === "deleted") {
      this.world.check(stream.incarnation.removedMs !== null, () => `wait on ${stream.label} ended as deleted, but the stream exists`);
    }
    if (outcome === "closed") {
      this.world.check(
        stream.incarnation.isCreatedClosed || this.#closersOf.has(stream.incarnation.name),
        () => `wait on ${stream.label} ended as closed, but no client closed it`,
      );
    }
  }

  sawTrim(span: Span, requested: number, startOffset: number): void {
    const candidates = this.candidates(span);
    const only = candidates.length === 1 ? candidates[0] : undefined;
    if (only === undefined) return;
    const stream = this.stream(only.streamId);
    const floor = span.floors.get(only.streamId) ?? NO_FLOOR;
    this.world.check(
      startOffset >= Math.min(requested, floor.nextOffset),
      () => `trim of ${stream.label} to ${requested} left the start at ${startOffset}, but the tail was ${floor.nextOffset}`,
    );
    stream.see(
      { ...stream.floor, startOffset, nextOffset: Math.max(startOffset, stream.floor.nextOffset) },
      { ...floor, isClosed: false },
      "trim",
    );
  }

  /** Checks a listing: it must include every known stream that existed throughout the span, and only streams that existed. */
  sawList(span: Span, found: ReadonlySet<string>): void {
    const sinceMs = span.startMs - this.listLagMs();
    for (const incarnation of this.history.incarnations()) {
      const { ttlSeconds, expiresAtMs } = incarnation.settings;
      const mayExpire = ttlSeconds !== null || expiresAtMs !== null;
      const isKnown = (this.stream(incarnation.streamId).knownSinceMs ?? span.startMs) < sinceMs;
      const mustBeFound = isKnown && incarnation.removedMs === null && !mayExpire;
      this.world.check(!mustBeFound || found.has(incarnation.name), () => `list: ${incarnation.name} is missing`);
    }
    for (const name of found) {
      // A view may lag behind a delete until the delete is acknowledged.
      const isExplained = this.history
        .incarnationsOf(name)
        .some(
          (incarnation) => incarnation.removedMs === null || (this.stream(incarnation.streamId).removalKnownMs ?? span.startMs) >= sinceMs,
        );
      this.world.check(isExplained, () => `list: ${name} does not exist`);
    }
  }

  #sawClosed(span: Span, error: PicoError, what: string): void {
    const candidates = this.candidates(span);
    const only = candidates.length === 1 ? candidates[0] : undefined;
    if (only === undefined) return;
    this.world.check(
      only.isCreatedClosed || this.#closersOf.has(span.name),
      () => `${what} of ${span.name}: rejected as closed, but no client closed it`,
    );
    const { tail } = error.details;
    if (typeof tail === "number") this.stream(only.streamId).seeClosedAt(tail, what);
  }

  sawRemoved(span: Span): void {
    for (const incarnation of this.history.incarnationsOf(span.name)) {
      this.world.check(
        incarnation.createdMs >= span.startMs || incarnation.removedMs !== null,
        () => `delete of ${span.name} succeeded, but stream ${incarnation.streamId} still exists`,
      );
      if (incarnation.removedMs !== null) this.stream(incarnation.streamId).removalKnownMs ??= this.world.nowMs;
    }
  }

  /** Checks that nothing is missing after all streams were read in full. `present` holds the bounds of the streams found. */
  checkFinal(present: ReadonlyMap<number, { readonly startOffset: number; readonly nextOffset: number }>, how: string): void {
    for (const incarnation of this.history.incarnations()) {
      this.checkExpiry(incarnation);
      if (incarnation.removedMs !== null) continue;
      const bounds = present.get(incarnation.streamId);
      if (bounds === undefined) {
        this.#checkDue(incarnation, this.history.databaseNow(), `it cannot be read ${how}`);
        continue;
      }
      this.stream(incarnation.streamId).checkWhole(bounds.startOffset, bounds.nextOffset);
    }
    for (const { batch, startOffset, candidates } of this.#unsettled) this.#checkUnsettled(batch, startOffset, candidates);
    for (const batch of this.#batches) if (batch.status === "duplicate") this.#checkDuplicate(batch);
  }

  #checkUnsettled(batch: Batch, startOffset: number, candidates: readonly StreamIncarnation[]): void {
    const isExplained = candidates.some(
      (incarnation) => incarnation.removedMs !== null || this.stream(incarnation.streamId).batchStart(batch.plan.batchId) === startOffset,
    );
    this.world.check(
      isExplained || batch.plan.count === 0,
      () => `batch ${batch.plan.batchId}, acknowledged in ${batch.plan.name} at ${startOffset}, is gone`,
    );
  }

  /** A batch reported as a duplicate must be in the stream, unless it may have been trimmed or deleted since. */
  #checkDuplicate(batch: Batch): void {
    const { plan } = batch;
    if (plan.count === 0) return;
    const isExplained = this.history.incarnationsOf(plan.name).some((incarnation) => {
      const stream = this.stream(incarnation.streamId);
      return incarnation.removedMs !== null || stream.holds(plan.batchId) || stream.floor.startOffset > 0;
    });
    this.world.check(isExplained, () => `batch ${plan.batchId} was reported as a duplicate, but is not in ${plan.name}`);
  }
}

/** Whether the error guarantees that the request had no effect. All errors do, except those with an unknown outcome. */
export function isCertain({ code }: PicoError): boolean {
  return code !== "durability" && code !== "unknown_outcome";
}
