/** What the rules for the different kinds of producer have in common. `append-decision.ts` chooses the rule for a request. */
import type { KafkaProducer } from "../../../engine/records/kafka-producers.ts";
import type { NewRecords } from "../../../engine/records/packed-records.ts";
import type { ProducerStamp, ProducerState } from "../../../engine/records/tail-state.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { AppendRequest, AppendResult, StreamInfo } from "../stream-service.ts";

/** Recognizes a producer's retries and its requests that are out of order. Returns null for a new append, which is then checked like any other. */
export type ProducerRule = (state: AppendState, request: AppendRequest) => AppendDecision | null;

/** The part of a stream's assigned state that the decision depends on. */
export interface AppendState {
  readonly nextOffset: number;
  readonly isClosed: boolean;
  readonly closedBy: ProducerStamp | null;
  readonly streamSeq: string | null;
  readonly mimeType: string;
  /** Whether the stream is compacted. */
  readonly needsKeys?: boolean;
  /** Whether an unknown producer may be one that was evicted. */
  readonly isFullOfProducers?: boolean;
  producer(producerId: string): ProducerState | undefined;
  /** See `TailFold`. */
  sender(stamp: ProducerStamp): ProducerState | undefined;
  kafkaProducer(producerId: bigint): KafkaProducer | undefined;
  assignedInfo(): StreamInfo;
}

export type AppendDecision =
  /** `records` is given if only these of the request's records are written. */
  | { readonly kind: "write"; readonly records?: NewRecords }
  /** The append was already accepted. A Kafka producer learns the `startOffset` of the original, and others their last sequence number. */
  | {
      readonly kind: "duplicate";
      readonly lastSeq: bigint | null;
      readonly startOffset?: number;
      readonly positions?: AppendResult["positions"];
    }
  /** A repeated close: nothing is left to do. */
  | { readonly kind: "closed_before" }
  | { readonly kind: "reject"; readonly error: PicoError };

export function reject(error: PicoError): AppendDecision {
  return { kind: "reject", error };
}

export function staleEpoch(received: bigint | number, current: bigint | number): PicoError {
  return new PicoError("fenced", `producer epoch ${received} is stale: the current epoch is ${current}`, {
    producerEpoch: String(current),
  });
}
