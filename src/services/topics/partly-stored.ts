/** The errors for an append that only some segments of a topic have stored. */
import { PicoError } from "../../lib/errors.ts";
import type { TopicEntry } from "../../metadata/state/topic-entries.ts";
import type { StoredPart } from "./topic-service.ts";

/** Adds to an error the parts that are certainly stored. */
export class PartlyStoredError extends PicoError {
  constructor(
    { code, message, details, cause }: PicoError,
    readonly topic: TopicEntry,
    readonly parts: readonly StoredPart[],
  ) {
    super(code, message, details, cause);
  }
}

/** The request has stored no record outside `parts`, so the producer can send the others again in a higher epoch. */
export class PartlyFencedError extends PartlyStoredError {
  constructor(fences: readonly PicoError[], topic: TopicEntry, parts: readonly StoredPart[]) {
    // An epoch above the highest one is accepted by all of these segments.
    const { message, details } = fences.reduce((highest, fence) => (epochOf(fence) > epochOf(highest) ? fence : highest));
    super(new PicoError("fenced", `${message}; other records of the request are stored`, { ...details, isPartial: true }), topic, parts);
  }
}

function epochOf({ details }: PicoError): bigint {
  return BigInt(details.producerEpoch ?? 0);
}
