import { describe, expect, test } from "bun:test";
import {
  PRODUCER_IDLE_MS,
  PRODUCER_RETRY_MS,
  PRODUCER_SLOT_BYTES,
  PRODUCER_SLOTS_MIN,
  SERVER_PRODUCERS_RESERVED,
} from "../../../src/domain/limits.ts";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { type TailChange, TailFold } from "../../../src/engine/records/tail-fold.ts";
import type { ProducerState, TailState } from "../../../src/engine/records/tail-state.ts";
import { decodeTailState, emptyTailState, encodeTailState } from "../../../src/engine/records/tail-state-format.ts";
import { decodeWalEntries, encodeWalEntry, type WalEntry, type WalEntryHead } from "../../../src/engine/wal/entry.ts";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import { plainRecord, RandomRecords, readable, stored } from "../records/record-fixtures.ts";

const U64_MAX = 2n ** 64n - 1n;

const fullState: TailState = {
  changeNumber: 2 ** 53 - 2,
  nextOffset: 2 ** 53 - 1,
  lastTimestampMs: 1_760_000_000_123,
  streamSeq: "",
  isClosed: true,
  closedBy: { producerId: "écrivain", producerEpoch: U64_MAX, seq: 0n },
  producers: new Map([
    ["", { producerEpoch: 0n, lastSeq: U64_MAX, lastUsedMs: 0 }],
    ["écrivain", { producerEpoch: U64_MAX, lastSeq: 0n, lastUsedMs: 1_760_000_000_123 }],
  ]),
};

function head(changes: Partial<WalEntryHead>): WalEntryHead {
  return {
    streamId: 3,
    changeNumber: 1,
    nextOffset: 1,
    timestampMs: 5,
    base: null,
    producer: null,
    streamSeq: null,
    closes: false,
    ...changes,
  };
}

function encode(entries: readonly (readonly [WalEntryHead, readonly NewRecord[] | Uint8Array | null])[]): Uint8Array {
  const out = new ByteWriter(1);
  for (const [each, records] of entries) encodeWalEntry(out, each, records);
  return out.copy();
}

function roundTrip(state: TailState): TailState {
  const out = new ByteWriter(1);
  encodeTailState(out, state);
  const reader = new ByteReader(out.copy());
  const decoded = decodeTailState(reader);
  reader.expectEnd();
  return decoded;
}

describe("a tail state", () => {
  test("round-trips when empty and with every field set", () => {
    expect(roundTrip(emptyTailState())).toEqual(emptyTailState());
    expect(roundTrip(emptyTailState(7))).toEqual(emptyTailState(7));
    expect(roundTrip(fullState)).toEqual(fullState);
  });

  test("is incompatible with another version, and corrupt if truncated or with unknown flags", () => {
    const out = new ByteWriter();
    encodeTailState(out, fullState);
    const bytes = out.copy();
    for (let length = 0; length < bytes.length; length++) {
      expect(() => decodeTailState(new ByteReader(bytes.slice(0, length)))).toThrow(expect.objectContaining({ code: "corrupt" }));
    }
    bytes[0] = 7;
    expect(() => decodeTailState(new ByteReader(bytes))).toThrow(expect.objectContaining({ code: "incompatible" }));
    expect(() => decodeTailState(new ByteReader(Uint8Array.of(1, 0, 0, 0, 8, 0)))).toThrow(expect.objectContaining({ code: "corrupt" }));
  });
});

describe("WAL entries", () => {
  test("round-trip with every combination of optional fields", () => {
    const random = new RandomRecords(1);
    const written: [WalEntryHead, NewRecord[] | Uint8Array | null][] = [];
    for (let mask = 0; mask < 64; mask++) {
      const records = (mask & 16) !== 0 ? random.records(1 + random.below(4), (mask & 32) !== 0) : null;
      const entry = head({
        streamId: random.below(2 ** 31) * 2 ** 21,
        changeNumber: fullState.changeNumber + 1,
        nextOffset: 1000 + mask,
        timestampMs: 1_760_000_000_000 + mask,
        base: (mask & 1) !== 0 ? fullState : null,
        producer: (mask & 2) !== 0 ? { producerId: "p", producerEpoch: 1n, seq: U64_MAX } : null,
        streamSeq: (mask & 4) !== 0 ? "9" : null,
        closes: (mask & 8) !== 0,
      });
      written.push([entry, records]);
    }
    const body = encode(written);
    let at = 0;
    const entries = [...decodeWalEntries(body, "segment 1")];
    expect(entries.length).toBe(written.length);
    for (const [i, { start, end, baseOffset, batch, ...rest }] of entries.entries()) {
      const [expectedHead, records] = written[i] ?? [head({}), null];
      expect<WalEntryHead>(rest).toEqual(expectedHead);
      expect(start).toBe(at);
      at = end;
      if (records === null || records instanceof Uint8Array) expect(batch).toBeNull();
      else expect(readable(batch?.records() ?? [])).toEqual(readable(stored(baseOffset, expectedHead.timestampMs, records)));
      expect(baseOffset).toBe(expectedHead.nextOffset - (batch?.count ?? 0));
    }
    expect(at).toBe(body.length);
  });

  test("have the same bytes with the single-body fast path, which returns the batch position", () => {
    const body = Uint8Array.of(1, 2, 3);
    const out = new ByteWriter(1);
    const batchStart = encodeWalEntry(out, head({}), body);
    expect(out.copy()).toEqual(encode([[head({}), [plainRecord(body)]]]));
    expect([...decodeWalEntries(out.copy(), "segment 1")][0]?.batch?.start).toBe(batchStart);
    expect(encodeWalEntry(out, head({ changeNumber: 2 }), null)).toBe(-1);
  });

  test("truncated inside an entry are corrupt, and the error names the segment", () => {
    const first = encode([[head({ base: emptyTailState(), streamSeq: "a" }), [plainRecord("x")]]]);
    const body = encode([
      [head({ base: emptyTailState(), streamSeq: "a" }), [plainRecord("x")]],
      [head({ changeNumber: 2, nextOffset: 2 }), [plainRecord("y")]],
    ]);
    for (let length = 1; length < body.length; length++) {
      if (length === first.length) continue;
      expect(() => [...decodeWalEntries(body.slice(0, length), "segment 7")]).toThrow(/segment 7|record batch/);
    }
  });

  test("with trailing bytes are corrupt, with or without records", () => {
    for (const records of [null, [plainRecord("x")]]) {
      const body = encode([[head({ streamSeq: "a", closes: true }), records]]);
      const padded = Uint8Array.from([...body, 0, 0, 0]);
      new DataView(padded.buffer).setUint32(0, padded.length);
      expect(() => [...decodeWalEntries(padded, "segment 7")]).toThrow(expect.objectContaining({ code: "corrupt" }));
    }
  });

  test("with a flipped bit or random bytes either decode or throw corrupt or incompatible", () => {
    const random = new RandomRecords(2);
    const body = encode([
      [
        head({ changeNumber: fullState.changeNumber + 1, base: fullState, producer: { producerId: "p", producerEpoch: 1n, seq: 2n } }),
        random.records(3, false),
      ],
      [head({ changeNumber: 2, streamSeq: "s", closes: true }), null],
    ]);
    const readAll = (bytes: Uint8Array) => {
      try {
        for (const entry of decodeWalEntries(bytes, "segment 1")) for (const _ of entry.batch?.records() ?? []);
      } catch (error) {
        if (!isPicoError(error, "corrupt") && !isPicoError(error, "incompatible")) throw error;
      }
    };
    for (let bit = 0; bit < body.length * 8; bit++) {
      const corrupted = body.slice();
      corrupted[bit >> 3] = (corrupted[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      readAll(corrupted);
    }
    for (let round = 0; round < 2000; round++) readAll(random.bytes(random.below(60)));
  });
});

describe("folding entries", () => {
  /** The entries as a replay sees them. */
  function decoded(entries: Parameters<typeof encode>[0]): WalEntry[] {
    return [...decodeWalEntries(encode(entries), "segment 1")];
  }

  test("rebuilds the owner's state: records, producers, Stream-Seq and close", () => {
    const producer = { producerId: "p", producerEpoch: 1n, seq: 4n };
    const entries = decoded([
      [head({ nextOffset: 12, timestampMs: 100 }), [plainRecord("a"), plainRecord("b")]],
      [head({ changeNumber: 2, nextOffset: 12, timestampMs: 200, producer, streamSeq: "7" }), null],
      [head({ changeNumber: 3, nextOffset: 13, timestampMs: 300, producer: { ...producer, seq: 5n }, closes: true }), [plainRecord("c")]],
    ]);
    const fold = new TailFold(emptyTailState(10));
    const states = entries.map((entry) => {
      fold.apply(entry);
      return fold.state();
    });
    expect(states[0]).toEqual({ ...emptyTailState(12), changeNumber: 1, lastTimestampMs: 100 });
    expect(states[1]).toEqual({
      ...emptyTailState(12),
      changeNumber: 2,
      lastTimestampMs: 100,
      streamSeq: "7",
      producers: new Map([["p", { producerEpoch: 1n, lastSeq: 4n, lastUsedMs: 200 }]]),
    });
    expect(states[2]).toEqual({
      changeNumber: 3,
      nextOffset: 13,
      lastTimestampMs: 300,
      streamSeq: "7",
      isClosed: true,
      closedBy: { producerId: "p", producerEpoch: 1n, seq: 5n },
      producers: new Map([["p", { producerEpoch: 1n, lastSeq: 5n, lastUsedMs: 300 }]]),
    });
    let tail = emptyTailState(10);
    for (const entry of entries) tail = applyEntry(tail, entry);
    expect(tail).toEqual(states[2] ?? tail);
  });

  test("copies the producers only on write and never mutates a returned state", () => {
    const producers = new Map<string, ProducerState>([["p", { producerEpoch: 0n, lastSeq: 0n, lastUsedMs: 0 }]]);
    const base = { ...emptyTailState(), producers };
    const fold = new TailFold(base);
    const change = { ...head({ nextOffset: 0 }), baseOffset: 0 };
    fold.apply({ ...change, changeNumber: 1, producer: { producerId: "p", producerEpoch: 0n, seq: 1n } });
    const first = fold.state();
    expect(base.producers.get("p")?.lastSeq).toBe(0n);
    expect(fold.state().producers).toBe(first.producers);
    fold.apply({ ...change, changeNumber: 2, producer: { producerId: "p", producerEpoch: 0n, seq: 2n } });
    expect(first.producers.get("p")?.lastSeq).toBe(1n);
    expect(fold.state().producers.get("p")?.lastSeq).toBe(2n);
  });

  test("rejects a change number or offset that is not consecutive", () => {
    const change = { ...head({}), baseOffset: 0 };
    const apply = (changes: object) => () => applyEntry(emptyTailState(), { ...change, ...changes });
    expect(apply({})).not.toThrow();
    for (const changes of [{ changeNumber: 0 }, { changeNumber: 2 }, { baseOffset: 1 }, { baseOffset: 2, nextOffset: 1 }]) {
      expect(apply(changes)).toThrow(expect.objectContaining({ code: "corrupt" }));
    }
  });

  describe("at the producer limit", () => {
    const producers = new Map<string, ProducerState>();
    for (let i = 0; i < PRODUCER_SLOTS_MIN; i++) producers.set(`p${i}`, { producerEpoch: 0n, lastSeq: 0n, lastUsedMs: 1000 - (i % 1000) });
    const full = { ...emptyTailState(), producers };

    test("a new producer is accepted once the longest-idle one has been idle long enough", () => {
      const fold = new TailFold(full);
      expect(fold.hasProducerCapacity("p3", 0)).toBe(true);
      expect(fold.hasProducerCapacity("new", PRODUCER_RETRY_MS)).toBe(false);
      expect(fold.hasProducerCapacity("new", PRODUCER_RETRY_MS + 1)).toBe(true);
      const oneLess = { ...full, producers: new Map([...producers].slice(1)) };
      expect(new TailFold(oneLess).hasProducerCapacity("new", 0)).toBe(true);
    });

    test("a new producer evicts only the longest-idle one, even after a forward clock jump", () => {
      const producer = { producerId: "new", producerEpoch: 0n, seq: 0n };
      const { producers: left } = applyEntry(full, { ...head({ nextOffset: 0 }), baseOffset: 0, timestampMs: 1e12, producer });
      expect(left.size).toBe(PRODUCER_SLOTS_MIN);
      expect([...producers.keys()].filter((id) => !left.has(id))).toEqual(["p999"]);
    });

    test("a long id evicts as many producers as it needs slots, and is rejected unless all were idle long enough", () => {
      const producer = { producerId: "n".repeat(PRODUCER_SLOT_BYTES * 10 + 1), producerEpoch: 0n, seq: 0n };
      const fold = new TailFold(full);
      expect(fold.hasProducerCapacity(producer.producerId, PRODUCER_RETRY_MS + 1)).toBe(false);
      expect(fold.hasProducerCapacity(producer.producerId, PRODUCER_RETRY_MS + 2)).toBe(true);
      fold.apply({ ...head({ nextOffset: 0 }), baseOffset: 0, timestampMs: PRODUCER_RETRY_MS + 2, producer });
      const gone = [...producers.keys()].filter((id) => !fold.producers.has(id));
      expect(gone).toEqual(["p998", "p999", ...Array.from({ length: 9 }, (_, i) => `p${i + 1}999`)]);
      expect(fold.producerSlots).toBe(PRODUCER_SLOTS_MIN);
    });

    test("the ids of the pico command are kept for a week", () => {
      const fold = new TailFold({ ...full, producers: new Map(Array.from(producers, ([id, state]) => [`pico-import-${id}`, state])) });
      expect(fold.hasProducerCapacity("new", PRODUCER_IDLE_MS)).toBe(false);
      expect(fold.hasProducerCapacity("new", PRODUCER_IDLE_MS + 1)).toBe(true);
    });

    test("the server's reserve is bounded", () => {
      const withReserved = (count: number) => {
        const reserved = Array.from(
          { length: count },
          (_, i) => [`pico-queue-${i}`, { producerEpoch: 0n, lastSeq: 0n, lastUsedMs: 0 }] as const,
        );
        return new TailFold({ ...full, producers: new Map([...producers, ...reserved]) });
      };
      expect(withReserved(SERVER_PRODUCERS_RESERVED - 1).hasProducerCapacity("pico-schedules-1", 1000)).toBe(true);
      expect(withReserved(SERVER_PRODUCERS_RESERVED).hasProducerCapacity("pico-schedules-1", 1000)).toBe(false);
    });

    test("a producer that the owner accepted over the limit is tracked without evicting another", () => {
      const producer = { producerId: "new", producerEpoch: 0n, seq: 0n };
      const { producers: all } = applyEntry(full, { ...head({ nextOffset: 0 }), baseOffset: 0, timestampMs: PRODUCER_RETRY_MS, producer });
      expect(all.size).toBe(PRODUCER_SLOTS_MIN + 1);
      const fold = new TailFold({ ...full, producers: all });
      expect(fold.hasProducerCapacity("next", PRODUCER_RETRY_MS)).toBe(false);
      fold.apply({
        ...head({ nextOffset: 0 }),
        baseOffset: 0,
        timestampMs: PRODUCER_RETRY_MS + 1,
        producer: { ...producer, producerId: "next" },
      });
      expect(fold.producerSlots).toBe(PRODUCER_SLOTS_MIN + 1);
    });
  });
});

/** Returns the tail state after one change. */
function applyEntry(tail: TailState, change: TailChange): TailState {
  const fold = new TailFold(tail);
  fold.apply(change);
  return fold.state();
}
