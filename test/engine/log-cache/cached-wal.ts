/** Fills a log cache as a WAL would: with durable entries, and a tail state on each stream's first entry after a cut. */

import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { CachedSegment } from "../../../src/engine/log-cache/cached-segment.ts";
import { WalInterval } from "../../../src/engine/log-cache/interval.ts";
import type { LogCache } from "../../../src/engine/log-cache/log-cache.ts";
import { TailFold } from "../../../src/engine/records/tail-fold.ts";
import type { ProducerStamp, TailState } from "../../../src/engine/records/tail-state.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { encodeWalEntry } from "../../../src/engine/wal/entry.ts";
import { WalSegment } from "../../../src/engine/wal/segment.ts";
import { reserveSegmentHeader } from "../../../src/engine/wal/segment-format.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { bodyName } from "../objects/data-object-fixtures.ts";
import { plainRecord } from "../records/record-fixtures.ts";

export interface CachedChange {
  readonly streamId: number;
  /** Records in the entry; their bodies name stream and offset. */
  readonly count: number;
  readonly bodyBytes?: number;
  readonly closes?: boolean;
  readonly producer?: ProducerStamp;
}

export class CachedWal {
  /** Whether new segments come from a WAL writer instead of a replay. */
  isLive = false;
  readonly #folds = new Map<number, TailFold>();
  /** Streams that have an entry since the last cut. */
  readonly #begun = new Set<number>();
  #number = 0;
  #interval: WalInterval;

  constructor(
    readonly cache: LogCache,
    readonly registration: RegistrationName,
  ) {
    this.#interval = new WalInterval(registration);
  }

  /** The number of the last segment. */
  get number(): number {
    return this.#number;
  }

  /** Starts or continues the stream after `tail`. By default a stream starts at offset 0. */
  begin(streamId: number, tail: TailState): void {
    this.#folds.set(streamId, new TailFold(tail));
  }

  /** Ends the interval and returns it. The next entry of every stream carries its tail state. */
  cut(): WalInterval {
    const ended = this.#interval;
    this.#interval = new WalInterval(this.registration);
    this.#begun.clear();
    return ended;
  }

  tail(streamId: number): TailState {
    return this.#fold(streamId).state();
  }

  /** Adds the next segment, with an entry for each change. */
  segment(...changes: readonly CachedChange[]): CachedSegment {
    const out = new ByteWriter(1024);
    reserveSegmentHeader(out);
    // The streams' own folds advance only when the cache takes the entries.
    const ahead = new Map(changes.map(({ streamId }) => [streamId, new TailFold(this.tail(streamId))]));
    const placed = changes.map((change) => {
      const { streamId, count, closes = false, producer = null, bodyBytes = 0 } = change;
      const fold = ahead.get(streamId) as TailFold;
      const baseOffset = fold.nextOffset;
      const head = {
        streamId,
        changeNumber: fold.changeNumber + 1,
        baseOffset,
        nextOffset: baseOffset + count,
        timestampMs: 1000 + baseOffset,
        base: this.#begun.has(streamId) ? null : fold.state(),
        producer,
        streamSeq: null,
        closes,
      };
      this.#begun.add(streamId);
      const before = fold.state();
      fold.apply(head);
      const records = Array.from({ length: count }, (_, at) => plainRecord(bodyName(streamId, baseOffset + at).padEnd(bodyBytes, ".")));
      const batchStart = encodeWalEntry(out, head, records.length === 0 ? null : records);
      return { head, before, end: out.length, batchStart: batchStart < 0 ? null : batchStart };
    });
    const segment = WalSegment.stored(++this.#number, out.copy());
    if (this.isLive) segment.state = "sealed";
    const cached = this.cache.addSegment(this.#interval, segment);
    for (const { head, before, end, batchStart } of placed) {
      const log = this.cache.openLog(head.streamId, before);
      const { changeNumber, nextOffset } = head;
      this.cache.addEntry(this.#interval, log, this.#fold(head.streamId), head, batchStart, end);
      log.durableOffset = nextOffset;
      log.durableChangeNumber = changeNumber;
      log.lastNumber = cached.number;
    }
    return cached;
  }

  #fold(streamId: number): TailFold {
    let fold = this.#folds.get(streamId);
    if (fold === undefined) {
      fold = new TailFold(emptyTailState());
      this.#folds.set(streamId, fold);
    }
    return fold;
  }
}
