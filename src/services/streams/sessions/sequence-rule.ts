/** The rule for a producer whose every request reaches this stream. Each has a sequence number, starting at 0 in each producer epoch. */
import { type ErrorDetails, PicoError } from "../../../lib/errors.ts";
import { type AppendState, type ProducerRule, reject, staleEpoch } from "./producer-rule.ts";

export const sequenceRule: ProducerRule = (state, { producer }) => {
  if (producer === null) return null;
  const { producerId, producerEpoch, seq } = producer;
  const known = state.producer(producerId);
  if (known === undefined || producerEpoch > known.producerEpoch) {
    if (seq === 0n) return null;
    const situation = known === undefined ? "an unknown producer" : `new producer epoch ${producerEpoch}`;
    const mayBeForgotten = known === undefined && state.isFullOfProducers === true;
    const cause = mayBeForgotten ? "; the stream is at its limit of producers, and may have forgotten this one" : "";
    return reject(
      new PicoError("bad_request", `${situation} must start at sequence 0, not ${seq}${cause}`, {
        what: "producer sequence",
        expected: "0",
        received: seq.toString(),
        isUnknownProducer: known === undefined,
        ...(mayBeForgotten && { mayBeForgotten }),
        ...closeDetails(state),
      }),
    );
  }
  if (producerEpoch < known.producerEpoch) return reject(staleEpoch(producerEpoch, known.producerEpoch));
  // Those sequences have gaps, so a lower one does not show that this append was stored.
  if ((known.partitionCount ?? 1) > 1) {
    const remedy = "use another producer id, or a higher epoch, to append to a partition directly";
    return reject(new PicoError("conflict", `producer ${JSON.stringify(producerId)} appends to this topic by key; ${remedy}`));
  }
  if (seq <= known.lastSeq) return { kind: "duplicate", lastSeq: known.lastSeq };
  if (seq === known.lastSeq + 1n) return null;
  return reject(
    new PicoError("sequence_gap", `producer sequence ${seq} is out of order: expected ${known.lastSeq + 1n}`, {
      expected: (known.lastSeq + 1n).toString(),
      received: seq.toString(),
      ...closeDetails(state),
    }),
  );
};

/** The Durable Streams protocol reports a closed stream before a sequence error (5.2.1), so the error carries that detail. */
function closeDetails({ isClosed, nextOffset }: AppendState): ErrorDetails {
  return isClosed ? { closedAt: nextOffset } : {};
}
