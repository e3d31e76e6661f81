/** Variants that mishandle the batches of a Kafka producer that follow a rejected one. */
import type { NodeCore } from "../../../src/node/core/node-core.ts";

/** A producer that the stream does not know may start anywhere, even if its first batch was just rejected. */
export function acceptAnyFirstSequence({ streams }: NodeCore): void {
  const submit = streams.submit.bind(streams);
  streams.submit = (request) =>
    submit(request.kafka === undefined ? request : { ...request, kafka: { ...request.kafka, ifUnknown: "accept" } });
}

/** The batches that follow a rejected one get the error for a gap in the sequence. */
export function reportEveryGap({ streams }: NodeCore): void {
  const submit = streams.submit.bind(streams);
  streams.submit = (request) =>
    submit(request.kafka === undefined ? request : { ...request, kafka: { ...request.kafka, gapError: undefined } });
}
