/**
 * A stream in use on its owner: the newest assigned tail state, the durable tail that readers see, and
 * who waits. Offsets are assigned in the order of arrival, without an await between reading and
 * advancing the tail; answers wait until the WAL is durable.
 *
 * Invariants:
 * - The durable tail never passes the assigned one, and readers never pass the durable one.
 * - An answer that depends on something assigned but not yet durable waits until it is.
 */
import { type Engine, notDurable } from "../../engine/engine.ts";
import type { EntryCompletion, StreamLog } from "../../engine/log-cache/log-cache.ts";
import type { PageBuilder } from "../../engine/read/page-builder.ts";
import type { TailFold } from "../../engine/records/tail-fold.ts";
import type { ProducerStamp, ProducerState } from "../../engine/records/tail-state.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { PRODUCER_PLACE_BYTES, PRODUCERS_MAX } from "../../lib/limits.ts";
import { mimeOf } from "../../lib/mime.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { AnswerGate } from "../ownership-gate.ts";
import type { AppendRequest, AppendResult, MaybePromise, ReadPage, ReadRequest, StreamInfo, WaitOutcome } from "../stream-service.ts";
import { type AppendState, decideAppend } from "./append-decision.ts";
import { deadlineAfter } from "./expiry.ts";
import { resolvePosition } from "./read-position.ts";
import { WaiterList } from "./waiter-list.ts";

/** Until what is assigned so far is durable. */
interface DurabilityWait {
  readonly changeNumber: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** What JSON puts around a record is some 60 bytes, less around a header; each has two bytes of framing at least. */
const JSON_BYTES_PER_FRAMING_BYTE = 32;

/** Shared by the sessions in which nobody waits. */
const NO_WAITS: DurabilityWait[] = [];

export class StreamSession implements AppendState {
  readonly mimeType: string;
  /** When it expires, by the database's clock; null: never. Moved by touches. */
  deadlineMs: number | null = null;
  /** Settles when a command that may end this node's ownership has its outcome; requests wait for it. */
  frozen: Promise<void> | null = null;
  /** Appends to a TTL stream that have not been answered yet. */
  pendingAppends = 0;
  /** Monotonic time of the last request. */
  lastUsedMs = 0;
  /** The close is durable. */
  #isDurablyClosed: boolean;
  /** Made by the first live read. */
  #waiters: WaiterList | null = null;
  #durabilityWaits: DurabilityWait[] = NO_WAITS;
  /** Readers who ask for the same page share it, so that what is encoded from it is shared too. */
  #lastPage: { readonly page: ReadPage; readonly recordsMax: number; readonly bytesMax: number; readonly tail: number } | null = null;

  constructor(
    /** The stream as the view has it now; replaced when that changes. */
    public entry: StreamEntry,
    readonly log: StreamLog,
    /** Assigned state. */
    readonly tail: TailFold,
    private readonly engine: Engine,
    /** What answers pass that tell what this owner knows. */
    private readonly gate: AnswerGate,
    /** Called for each wait that is over. */
    private readonly onWaitEnded: (session: StreamSession) => void,
  ) {
    this.mimeType = mimeOf(entry.settings.contentType);
    this.#isDurablyClosed = tail.isClosed;
    log.isHeld = true;
  }

  get streamId(): number {
    return this.entry.streamId;
  }

  /** A sliding deadline is at least a TTL behind `atMs`, by the database's clock. None is shortened, also not where that went back. */
  renew(atMs: number): void {
    const { ttlSeconds } = this.entry.settings;
    if (ttlSeconds !== null) this.deadlineMs = Math.max(this.deadlineMs ?? 0, deadlineAfter(atMs, ttlSeconds));
  }

  get isDurablyClosed(): boolean {
    return this.#isDurablyClosed;
  }

  // The assigned state, for `decideAppend`.

  get nextOffset(): number {
    return this.tail.nextOffset;
  }

  get isClosed(): boolean {
    return this.tail.isClosed;
  }

  get closedBy(): ProducerStamp | null {
    return this.tail.closedBy;
  }

  get streamSeq(): string | null {
    return this.tail.streamSeq;
  }

  producer(producerId: string): ProducerState | undefined {
    return this.tail.producer(producerId);
  }

  assignedInfo(): StreamInfo {
    return { ...this.info(), nextOffset: this.nextOffset, isClosed: this.isClosed };
  }

  // Live reads.

  get waiterCount(): number {
    return this.#waiters?.size ?? 0;
  }

  /** How a wait at `offset` would end at once; null: it is to be parked, in this same turn. */
  outcomeAt(offset: number): "data" | "closed" | null {
    if (offset < this.log.durableOffset) return "data";
    return this.#isDurablyClosed ? "closed" : null;
  }

  /** The reads that wait until the durable tail passes their offset, or the stream is closed. */
  get waiters(): WaiterList {
    this.#waiters ??= new WaiterList(() => this.onWaitEnded(this));
    return this.#waiters;
  }

  /** Ends every wait: the stream is gone from here. */
  endWaits(outcome: WaitOutcome): void {
    this.#waiters?.wakeAll(outcome);
  }

  #wakeReaders(): void {
    const waiters = this.#waiters;
    if (waiters === null || waiters.size === 0) return;
    waiters.wakeBelow(this.log.durableOffset);
    if (this.#isDurablyClosed) waiters.wakeAll("closed");
  }

  /** Everything assigned is durable. */
  get isSettled(): boolean {
    return this.log.durableChangeNumber >= this.tail.changeNumber;
  }

  info(): StreamInfo {
    const { entry, log } = this;
    return {
      streamId: entry.streamId,
      name: entry.name,
      settings: entry.settings,
      startOffset: entry.startOffset,
      nextOffset: log.durableOffset,
      isClosed: this.#isDurablyClosed,
      fork: entry.fork,
    };
  }

  append(request: AppendRequest): Promise<AppendResult> {
    const decision = decideAppend(this, request);
    switch (decision.kind) {
      case "write": {
        const timestampMs = this.engine.nextTimestampMs(this.tail);
        if (this.#hasProducerRoom(request.producer, timestampMs)) return this.#write(request, timestampMs);
        return this.reject(tooManyProducers());
      }
      case "duplicate":
        return this.#whenTellable().then(() => this.#unwritten("duplicate", decision.lastSeq));
      case "closed_before":
        return this.#whenTellable().then(() => this.#unwritten("closed_before", request.producer?.seq ?? null));
      case "refuse":
        return this.reject(decision.error);
    }
  }

  /** Rejects with an error that depends on the assigned state, once that state is durable. */
  async reject(error: PicoError): Promise<never> {
    await this.#whenTellable();
    throw error;
  }

  #unwritten(kind: "duplicate" | "closed_before", producerSeq: bigint | null): AppendResult {
    return {
      kind,
      startOffset: null,
      nextOffset: this.log.durableOffset,
      timestampMs: null,
      isClosed: this.#isDurablyClosed,
      producerSeq,
    };
  }

  #write(request: AppendRequest, timestampMs: number): Promise<AppendResult> {
    const { producer, records, streamSeq, close: closes } = request;
    const startOffset = this.tail.nextOffset;
    const hasRecords = records.length > 0;
    const result: AppendResult = {
      kind: "appended",
      startOffset: hasRecords ? startOffset : null,
      nextOffset: startOffset + records.length,
      timestampMs: hasRecords ? timestampMs : null,
      isClosed: closes,
      producerSeq: producer?.seq ?? null,
    };
    return new Promise((resolve, reject) => {
      const completion = this.#completionOf(result, resolve, reject);
      this.engine.append(this.log, this.tail, { records, timestampMs, producer, streamSeq, closes }, completion);
    });
  }

  /** Apart from `#write`: a function in there would keep the records in memory until the entry is durable. */
  #completionOf(result: AppendResult, resolve: (result: AppendResult) => void, reject: (error: Error) => void): EntryCompletion {
    return (error) => {
      if (error !== null) {
        reject(error);
        this.#failWaits(error);
        return;
      }
      if (result.isClosed) this.#isDurablyClosed = true;
      resolve(result);
      this.#wake();
    };
  }

  /** A producer beyond the limit takes the place of others that were idle for long, else it is refused. */
  #hasProducerRoom(producer: ProducerStamp | null, nowMs: number): boolean {
    return producer === null || this.tail.hasProducerRoom(producer.producerId, nowMs);
  }

  #wake(): void {
    this.#wakeReaders();
    const waits = this.#durabilityWaits;
    if (waits.length === 0) return;
    const durable = this.log.durableChangeNumber;
    this.#durabilityWaits = waits.filter((wait) => wait.changeNumber > durable);
    for (const wait of waits) if (wait.changeNumber <= durable) wait.resolve();
  }

  #failWaits(error: Error): void {
    const waits = this.#durabilityWaits;
    this.#durabilityWaits = NO_WAITS;
    for (const wait of waits) wait.reject(error);
  }

  /** Resolves when what is assigned so far may be told: it is durable, and this node is its owner still. */
  async #whenTellable(): Promise<void> {
    await this.whenSettled();
    if (!this.gate.isOpen) await this.gate.whenOpen();
  }

  /** Resolves when everything assigned so far is durable; rejects if it never will be. */
  whenSettled(): Promise<void> {
    if (this.isSettled) return Promise.resolve();
    const { failure } = this.engine;
    if (failure !== null) return Promise.reject(notDurable(failure));
    const { changeNumber } = this.tail;
    return new Promise((resolve, reject) => {
      this.#durabilityWaits = [...this.#durabilityWaits, { changeNumber, resolve, reject }];
    });
  }

  /** Lets go of the shared page, which keeps the bytes under it in memory. */
  releasePage(): void {
    if (this.#lastPage === null) return;
    this.#lastPage = null;
    this.engine.keptPages.remove(this);
  }

  read(request: ReadRequest): MaybePromise<ReadPage> {
    const durableTail = this.log.durableOffset;
    // Another node may have shown it already: what a full write-ahead log does not take is committed first.
    if (typeof request.from === "number" && request.from > durableTail && request.from <= this.tail.nextOffset)
      throw unavailable(`what lies below offset ${request.from} is being written`);
    const from = resolvePosition(request.from, this.entry.startOffset, durableTail);
    const { recordsMax, bytesMax } = request;
    const last = this.#lastPage;
    if (
      last !== null &&
      last.tail === durableTail &&
      last.page.from === from &&
      last.recordsMax === recordsMax &&
      last.bytesMax === bytesMax &&
      last.page.info.startOffset === this.entry.startOffset &&
      last.page.info.isClosed === this.#isDurablyClosed
    ) {
      return last.page;
    }
    const built = this.engine.read(this.entry, { from, end: durableTail, recordsMax, bytesMax });
    const finish = (ready: PageBuilder) => {
      const page = this.#page(from, durableTail, ready, bytesMax - ready.bytesLeft);
      // Nobody would let go of it behind the end of the session.
      if (!this.log.isHeld) return page;
      this.#lastPage = { page, recordsMax, bytesMax, tail: durableTail };
      this.engine.keptPages.add(this, page.slices, page.sizeBytes + ready.framingBytes * JSON_BYTES_PER_FRAMING_BYTE);
      return page;
    };
    return built instanceof Promise ? built.then(finish) : finish(built);
  }

  /** `durableTail`: as it was when the page was asked for; a close since then is not claimed. */
  #page(from: number, durableTail: number, built: PageBuilder, sizeBytes: number): ReadPage {
    const info = this.info();
    const isUpToDate = built.next >= info.nextOffset && built.next >= durableTail;
    return { info, from, next: built.next, slices: built.slices, sizeBytes, isUpToDate, isEnd: isUpToDate && info.isClosed };
  }
}

function tooManyProducers(): PicoError {
  return new PicoError(
    "capacity_exceeded",
    `the stream remembers ${PRODUCERS_MAX} producers (a long id counts as one for each ${PRODUCER_PLACE_BYTES} bytes), and too few were idle for 7 days: use fewer or shorter producer ids on it`,
    { limit: PRODUCERS_MAX },
  );
}
