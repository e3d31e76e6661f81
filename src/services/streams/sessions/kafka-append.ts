/** The rule for Kafka's idempotent producers, whose sequence numbers count records. */
import type { WrittenBatch } from "../../../engine/records/kafka-producers.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { type ProducerRule, reject, staleEpoch } from "./producer-rule.ts";

/** Sequence 0 follows the one below this. */
export const SEQUENCE_SPACE = 2 ** 31;

/** Sequences wrap, so one is later if it is less than half of their range ahead. */
export function isSequenceAfter(sequence: number, other: number): boolean {
  const distance = (sequence - other + SEQUENCE_SPACE) % SEQUENCE_SPACE;
  return distance > 0 && distance < SEQUENCE_SPACE / 2;
}

export function nextSequenceOf(batches: readonly WrittenBatch[]): number {
  const last = batches.at(-1);
  return last === undefined ? 0 : (last.baseSequence + last.recordCount) % SEQUENCE_SPACE;
}

/** Throws `unavailable` or `gapError` if the producer should try again. Unlike a rejection, that need not wait for earlier appends. */
export const kafkaRule: ProducerRule = (state, { kafka }) => {
  if (kafka === undefined) return null;
  const { producerId, producerEpoch, baseSequence, recordCount } = kafka.stamp;
  const known = state.kafkaProducer(producerId);
  if (known === undefined) {
    // If it does not start at 0, the producer was forgotten, wrote to a deleted stream, or lost a batch.
    if (baseSequence === 0 || kafka.ifUnknown === "accept") return null;
    throw unavailable(`producer ${producerId} is unknown here, and may have earlier batches to send`);
  }
  if (producerEpoch < known.producerEpoch) return reject(staleEpoch(producerEpoch, known.producerEpoch));
  const batches = producerEpoch === known.producerEpoch ? known.batches : [];
  const expected = nextSequenceOf(batches);
  if (baseSequence === expected) return null;
  const written = batches.find((batch) => batch.baseSequence === baseSequence && batch.recordCount === recordCount);
  if (written !== undefined) return { kind: "duplicate", lastSeq: null, startOffset: written.baseOffset };
  if (kafka.gapError !== undefined && isSequenceAfter(baseSequence, expected)) throw kafka.gapError;
  const details = { expected: String(expected), received: String(baseSequence) };
  return reject(new PicoError("sequence_gap", `producer sequence ${baseSequence} is out of order: expected ${expected}`, details));
};
