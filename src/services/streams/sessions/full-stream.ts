/** Tells a client why a stream has no room for another producer. */
import { PRODUCER_ID_BYTES_MAX, PRODUCER_RETRY_MS, PRODUCER_SLOT_BYTES, PRODUCER_SLOTS_MAX } from "../../../domain/limits.ts";
import type { TailFold } from "../../../engine/records/tail-fold.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";

interface OpenStream {
  readonly entry: StreamEntry;
  readonly tail: TailFold;
}

/** The error for a new producer that gets no additional slots, and can evict no other. */
export function tooManyProducers(stream: OpenStream): PicoError {
  return new PicoError("capacity_exceeded", describeFullStream(stream), { limit: stream.tail.producerSlots });
}

export function describeFullStream({ entry, tail }: OpenStream): string {
  const count = `${tail.producerSlots} producers (a long id counts once per ${PRODUCER_SLOT_BYTES} bytes)`;
  const problem = isAtLimit(tail)
    ? `the stream has reached its limit with ${count}: use a topic with more segments or partitions`
    : `the stream has ${count}, and its node has no room for more: give the node more memory`;
  const keys = entry.segment === undefined ? "" : " give each producer's records one key,";
  return `${problem},${keys} or use fewer producer ids. One can be replaced once it has been idle for ${PRODUCER_RETRY_MS / 60_000} minutes`;
}

/** Whether the longest id would not fit. */
export function isAtLimit({ producerSlots }: TailFold): boolean {
  return producerSlots + PRODUCER_ID_BYTES_MAX / PRODUCER_SLOT_BYTES > PRODUCER_SLOTS_MAX;
}
