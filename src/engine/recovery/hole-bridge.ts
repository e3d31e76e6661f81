/**
 * Continues streams across the holes of a WAL, for `--accept-missing`.
 *
 * Every entry names its offsets and its change number, so a stream's first entry after a hole shows what the stream has lost. Those
 * offsets become a gap that readers pass: an empty sparse batch covers them, and the tail state lists them as aborted.
 *
 * Invariants:
 * - Every surviving record keeps its offset.
 * - A loss is logged before the upload that makes it final.
 * - Each stream starts from its uploaded tail state, so a replay can resume after any commit.
 *
 * Known limit: nothing shows what a stream has lost after its last surviving entry. It assigns those offsets again, unless they
 * were exported.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { assert } from "../../lib/assert.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { OffsetRanges } from "../records/offset-ranges.ts";
import { gapBatch } from "../records/sparse-batch-writer.ts";
import { TailFold } from "../records/tail-fold.ts";
import type { TailState } from "../records/tail-state.ts";
import { emptyTailState } from "../records/tail-state-format.ts";
import { openTransactionOf, withGaps } from "../records/transactions.ts";
import { decodeWalEntries, decodeWalEntry, encodeWalEntry, type WalEntry } from "../wal/entry.ts";
import { describeSegment, reserveSegmentHeader } from "../wal/segment-format.ts";
import type { ReplayedSegment, WalHole } from "./wal-takeover.ts";

export interface HoleBridgeDeps {
  readonly log: Logger;
  readonly metadata: Metadata;
  /** Returns the stream's newest tail state in data objects, or its initial one. */
  readonly uploadedTail: (stream: StreamEntry) => Promise<TailState>;
}

/** A segment to replay. An entry's `base` replaces the state of its stream, and may differ from the one in `bytes`. */
export interface BridgedSegment {
  readonly bytes: Uint8Array;
  readonly entries: readonly WalEntry[];
}

export function logLostSegments(log: Logger, registration: RegistrationName, hole: WalHole): void {
  log.error("acknowledged WAL segments are lost; continuing because of --accept-missing", {
    registration: formatRegistration(registration),
    ...hole,
    effect: "a stream whose last records were in them cannot be named, and assigns their offsets again",
  });
}

export class HoleBridge {
  readonly #deps: HoleBridgeDeps;
  readonly #registration: RegistrationName;
  readonly #firstInnerHole: number;
  readonly #folds = new Map<number, TailFold>();
  /** The segment being built. */
  #out = new ByteWriter();
  #entries: WalEntry[] = [];

  /** `firstInnerHole` is the first lost number that has a surviving segment below it, or infinite. */
  constructor(deps: HoleBridgeDeps, registration: RegistrationName, firstInnerHole: number) {
    this.#deps = deps;
    this.#registration = registration;
    this.#firstInnerHole = firstInnerHole;
  }

  /** Call with each surviving segment that is not uploaded, in order. */
  async bridge({ number, segment: { body } }: ReplayedSegment): Promise<BridgedSegment> {
    this.#out = new ByteWriter();
    this.#entries = [];
    reserveSegmentHeader(this.#out);
    for (const entry of decodeWalEntries(body, describeSegment(this.#registration, number))) {
      const stream = this.#deps.metadata.view.streamById(entry.streamId);
      if (stream === null) continue;
      const fold = this.#folds.get(entry.streamId);
      const isConsecutive = entry.base === null && fold?.changeNumber === entry.changeNumber - 1;
      const base = isConsecutive ? null : await this.#resume(stream, entry, number);
      const start = this.#out.length;
      this.#out.bytesOf(body, entry.start, entry.end);
      this.#add(this.#abortIfOrphaned(stream, { ...this.#entryAt(start), base }));
    }
    return { bytes: this.#out.written(), entries: this.#entries };
  }

  /** Returns the state before `entry`. If the stream has lost something, logs that and adds the gap. */
  async #resume(stream: StreamEntry, entry: WalEntry, number: number): Promise<TailState> {
    const position = { changeNumber: entry.changeNumber - 1, nextOffset: entry.baseOffset };
    const last = this.#folds.get(stream.streamId)?.state() ?? (await this.#uploadedBefore(stream, entry));
    if (last === null) return entry.base ?? { ...emptyTailState(), ...position };
    const base = entry.base === null ? { ...last, ...position } : withAborted(entry.base, last.transactions?.aborted ?? []);
    if (last.changeNumber === position.changeNumber) return base;
    this.#deps.log.error("a stream has lost acknowledged changes; its later records keep their offsets", {
      stream: stream.name,
      lostChanges: position.changeNumber - last.changeNumber,
      lostRecords: entry.baseOffset - last.nextOffset,
      firstLostOffset: last.nextOffset,
      resumesAtOffset: entry.baseOffset,
      openTransactions: last.transactions?.open.map(({ transactionalId }) => transactionalId),
    });
    if (last.nextOffset === entry.baseOffset || this.#mayExistElsewhere(stream, entry, number)) return base;
    this.#addGap(last, entry);
    return withAborted(base, [last.nextOffset, entry.baseOffset]);
  }

  /** Returns null if the uploaded state is unreadable, or is that of a later owner, as after a rollback of the database. */
  async #uploadedBefore(stream: StreamEntry, entry: WalEntry): Promise<TailState | null> {
    try {
      const uploaded = await this.#deps.uploadedTail(stream);
      return uploaded.changeNumber < entry.changeNumber && uploaded.nextOffset <= entry.baseOffset ? uploaded : null;
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw error;
      const fields = { stream: stream.name, resumesAtOffset: entry.baseOffset, error };
      this.#deps.log.error("cannot determine what a stream has lost, because its data objects are unreadable", fields);
      return null;
    }
  }

  /**
   * After a rollback of the database, the records before a stream's first entry may be in another node's WAL, or in data objects
   * whose commit was lost. No gap may cover those.
   */
  #mayExistElsewhere(stream: StreamEntry, entry: WalEntry, number: number): boolean {
    if (this.#folds.has(stream.streamId)) return false;
    const owner = this.#deps.metadata.view.ownerOf(stream)?.owner.name ?? null;
    const followsTrimmedSegments = entry.base !== null && number < this.#firstInnerHole;
    return followsTrimmedSegments || !sameRegistration(owner, this.#registration);
  }

  /** Adds one entry in the place of all that were lost between `last` and `next`. */
  #addGap(last: TailState, next: WalEntry): void {
    const { streamId, baseOffset: nextOffset } = next;
    const changeNumber = next.changeNumber - 1;
    const timestampMs = last.lastTimestampMs > 0 ? last.lastTimestampMs : next.timestampMs;
    const head = { streamId, changeNumber, nextOffset, timestampMs, base: null, producer: null, streamSeq: null, closes: false };
    const times = { timestampMs, maxCreateTimeMs: last.maxCreateTimeMs ?? last.lastTimestampMs };
    const start = this.#out.length;
    encodeWalEntry(this.#out, head, gapBatch(last.nextOffset, nextOffset, times));
    this.#add({ ...this.#entryAt(start), base: { ...last, changeNumber: changeNumber - 1 } });
  }

  /** No marker can decide the records of a transaction whose first batch is lost, so they count as aborted. */
  #abortIfOrphaned(stream: StreamEntry, entry: WalEntry): WalEntry {
    const { transaction, kafkaStamp, nextOffset } = entry;
    if (transaction?.kind !== "continue" || kafkaStamp === undefined) return entry;
    const fold = this.#foldBefore(entry);
    if (openTransactionOf(fold.transactions, kafkaStamp.producerId) !== undefined) return entry;
    const firstOffset = nextOffset - kafkaStamp.recordCount;
    const fields = { stream: stream.name, firstOffset, records: kafkaStamp.recordCount };
    this.#deps.log.error("aborting records of a transaction whose beginning is lost", fields);
    return { ...entry, transaction: undefined, base: withAborted(fold.state(), [firstOffset, nextOffset]) };
  }

  #foldBefore({ streamId, base }: WalEntry): TailFold {
    const fold = base === null ? this.#folds.get(streamId) : new TailFold(base);
    assert(fold !== undefined, "a stream's first entry was given a base");
    return fold;
  }

  #entryAt(start: number): WalEntry {
    return decodeWalEntry(this.#out.written(), start, "a bridged WAL segment");
  }

  #add(entry: WalEntry): void {
    const fold = this.#foldBefore(entry);
    fold.apply(entry);
    this.#folds.set(entry.streamId, fold);
    this.#entries.push(entry);
  }
}

function withAborted(state: TailState, ranges: OffsetRanges): TailState {
  if (ranges.length === 0) return state;
  return { ...state, transactions: withGaps(state.transactions, ranges) };
}
