/** Decides whether a batch of one of Kafka's idempotent producers is written, is a retry or is rejected. Pure. */
import type { KafkaProducer, KafkaStamp } from "../../../engine/records/kafka-producers.ts";
import { PicoError } from "../../../lib/errors.ts";

/** Sequence 0 follows the one below this. */
export const SEQUENCE_SPACE = 2 ** 31;

export type KafkaDecision =
  | { readonly kind: "write" }
  | { readonly kind: "duplicate"; readonly baseOffset: number }
  /** The stream does not know the producer, which does not start at 0: it was forgotten, wrote to a deleted stream, or lost a batch. */
  | { readonly kind: "unknown" }
  | { readonly kind: "reject"; readonly error: PicoError };

const WRITE: KafkaDecision = { kind: "write" };

export function decideKafkaAppend(known: KafkaProducer | undefined, stamp: KafkaStamp): KafkaDecision {
  const { producerEpoch, baseSequence, recordCount } = stamp;
  if (known === undefined) return baseSequence === 0 ? WRITE : { kind: "unknown" };
  if (producerEpoch < known.producerEpoch) {
    const message = `producer epoch ${producerEpoch} is stale: the current epoch is ${known.producerEpoch}`;
    return { kind: "reject", error: new PicoError("fenced", message, { producerEpoch: String(known.producerEpoch) }) };
  }
  const batches = producerEpoch === known.producerEpoch ? known.batches : [];
  const last = batches.at(-1);
  const expected = last === undefined ? 0 : (last.baseSequence + last.recordCount) % SEQUENCE_SPACE;
  if (baseSequence === expected) return WRITE;
  const written = batches.find((batch) => batch.baseSequence === baseSequence && batch.recordCount === recordCount);
  if (written !== undefined) return { kind: "duplicate", baseOffset: written.baseOffset };
  return { kind: "reject", error: outOfOrder(baseSequence, expected) };
}

function outOfOrder(received: number, expected: number): PicoError {
  return new PicoError("sequence_gap", `producer sequence ${received} is out of order: expected ${expected}`, {
    expected: String(expected),
    received: String(received),
  });
}
