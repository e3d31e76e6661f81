/** The error for a producer's append that some segments of a topic have stored, and others have fenced. */
import { PicoError } from "../../lib/errors.ts";
import type { TopicEntry } from "../../metadata/state/topic-entries.ts";
import type { StoredPart } from "./topic-service.ts";

/** The request has stored no record outside `parts`, so the producer can send the others again in a higher epoch. */
export class PartlyFencedError extends PicoError {
  constructor(
    fences: readonly PicoError[],
    readonly topic: TopicEntry,
    readonly parts: readonly StoredPart[],
  ) {
    // An epoch above the highest one is accepted by all of these segments.
    const { message, details } = fences.reduce((highest, fence) => (epochOf(fence) > epochOf(highest) ? fence : highest));
    super("fenced", `${message}; other records of the request are stored`, { ...details, isPartial: true });
  }
}

function epochOf({ details }: PicoError): bigint {
  return BigInt(details.producerEpoch ?? 0);
}
