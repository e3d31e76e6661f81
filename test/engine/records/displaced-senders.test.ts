import { expect, test } from "bun:test";
import { DISPLACED_SENDER_MS, DISPLACED_SENDERS_MAX } from "../../../src/domain/limits.ts";
import { TailFold } from "../../../src/engine/records/tail-fold.ts";
import type { ProducerStamp } from "../../../src/engine/records/tail-state.ts";
import { decodeTailState, emptyTailState, encodeTailState } from "../../../src/engine/records/tail-state-format.ts";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";

const START_MS = 1_760_000_000_000;

function stampOf(epoch: number, producerId = "queue-sender-1"): ProducerStamp {
  return { producerId, producerEpoch: BigInt(epoch), seq: 0n, isSender: true };
}

function append(tail: TailFold, producer: ProducerStamp | null, afterMs = 0): void {
  tail.apply({
    streamId: 1,
    changeNumber: tail.changeNumber + 1,
    baseOffset: tail.nextOffset,
    nextOffset: tail.nextOffset + 1,
    timestampMs: START_MS + afterMs,
    producer,
    senderRecordCount: producer?.isSender ? 1 : undefined,
    streamSeq: null,
    closes: false,
  });
}

function encode(tail: TailFold): Uint8Array {
  const out = new ByteWriter();
  encodeTailState(out, tail.state());
  return out.copy();
}

test("a sender is kept for two minutes from when it is displaced, however long ago it appended", () => {
  const tail = new TailFold(emptyTailState());
  const outageMs = 10 * DISPLACED_SENDER_MS;
  append(tail, stampOf(1));
  append(tail, stampOf(2), outageMs);

  append(tail, null, outageMs + DISPLACED_SENDER_MS - 1);
  expect(tail.sender(stampOf(1))?.positions).toEqual([{ firstOffset: 0, recordCount: 1, timestampMs: START_MS }]);
  append(tail, null, outageMs + DISPLACED_SENDER_MS);
  expect(tail.state().displacedSenders).toBeUndefined();
});

test("beyond the limit, the sender that was displaced first is forgotten", () => {
  const tail = new TailFold(emptyTailState());
  for (let epoch = 0; epoch < DISPLACED_SENDERS_MAX + 2; epoch++) append(tail, stampOf(epoch));
  expect(tail.state().displacedSenders).toHaveLength(DISPLACED_SENDERS_MAX);
  expect([0, 1].map((epoch) => tail.sender(stampOf(epoch)) !== undefined)).toEqual([false, true]);
});

test("ordinary producers keep version 1 of the tail state, and a sender's position takes at most 3 bytes more", () => {
  const ordinary = new TailFold(emptyTailState(100_000_000));
  const senders = new TailFold(emptyTailState(100_000_000));
  for (let number = 0; number < 100; number++) {
    const producerId = `queue-sender-${number}`;
    for (const producerEpoch of [1n, 2n]) append(ordinary, { producerId, producerEpoch, seq: 0n });
    append(senders, stampOf(2, producerId));
  }
  expect([encode(ordinary)[0], encode(senders)[0]]).toEqual([1, 5]);
  expect(encode(senders).length - encode(ordinary).length).toBeLessThanOrEqual(300);
});

test("a displaced sender takes at most 25 bytes, and is restored even if the stream has forgotten its id", () => {
  const tail = new TailFold(emptyTailState(100_000_000));
  for (let number = 0; number < 2000; number++) append(tail, stampOf(1, `queue-sender-${number}`));
  const bytesBefore = encode(tail).length;
  for (let number = 0; number < 2000; number++) append(tail, stampOf(2, `queue-sender-${number}`), number * 50);
  expect((encode(tail).length - bytesBefore) / 2000).toBeLessThanOrEqual(25);

  const state = { ...tail.state(), producers: new Map([...tail.producers].slice(1000)) };
  const bytes = encode(new TailFold(state));
  expect(decodeTailState(new ByteReader(bytes, 0, bytes.length, "tail"))).toEqual(state);
});
