/**
 * Decides whether an append is written, is a duplicate or is rejected. A pure function of the stream's newest assigned state
 * and the request (see the Durable Streams protocol, 5.2 and 5.2.1).
 *
 * Clients can observe the order of the checks: producer, closed, precondition, match, content type, `Stream-Seq`. For example,
 * a duplicate is acknowledged even if the stream is closed or the match fails.
 */
import type { NewRecords } from "../../../engine/records/packed-records.ts";
import type { ProducerStamp, ProducerState } from "../../../engine/records/tail-state.ts";
import { closedAt, type ErrorDetails, PicoError } from "../../../lib/errors.ts";
import type { AppendRequest, Precondition, StreamInfo } from "../stream-service.ts";

/** The part of a stream's assigned state that the decision depends on. */
export interface AppendState {
  readonly nextOffset: number;
  readonly isClosed: boolean;
  readonly closedBy: ProducerStamp | null;
  readonly streamSeq: string | null;
  readonly mimeType: string;
  producer(producerId: string): ProducerState | undefined;
  assignedInfo(): StreamInfo;
}

export type AppendDecision =
  /** `records` is given if only these of the request's records are written. */
  | { readonly kind: "write"; readonly records?: NewRecords }
  /** The append was already accepted. `lastSeq` is the producer's last accepted sequence number. */
  | { readonly kind: "duplicate"; readonly lastSeq: bigint }
  /** A repeated close: nothing is left to do. */
  | { readonly kind: "closed_before" }
  | { readonly kind: "reject"; readonly error: PicoError };

const WRITE: AppendDecision = { kind: "write" };

export function decideAppend(state: AppendState, request: AppendRequest): AppendDecision {
  if (request.producer !== null) {
    const decision = decideProducer(state, request.producer);
    if (decision.kind !== "write") return decision;
  }
  if (state.isClosed) return decideOnClosed(state, request);
  const rejection = checkPrecondition(state, request.precondition);
  if (rejection !== null) return reject(rejection);
  if (request.matchTail !== null && request.matchTail !== BigInt(state.nextOffset)) {
    return reject(
      new PicoError("match_failed", `the tail is ${state.nextOffset}, not ${request.matchTail}: read the new records before retrying`, {
        tail: state.nextOffset,
      }),
    );
  }
  if (request.mimeType !== null && request.records.length > 0 && request.mimeType !== state.mimeType) {
    return reject(
      new PicoError("content_type_mismatch", `the stream's content type is ${state.mimeType}, not ${request.mimeType}`, {
        expected: state.mimeType,
        received: request.mimeType,
      }),
    );
  }
  if (request.streamSeq !== null && state.streamSeq !== null && !isAbove(request.streamSeq, state.streamSeq)) {
    return reject(
      new PicoError(
        "stream_seq_conflict",
        `Stream-Seq must increase: ${JSON.stringify(request.streamSeq)} is not greater than ${JSON.stringify(state.streamSeq)}`,
        {
          tail: state.nextOffset,
        },
      ),
    );
  }
  return WRITE;
}

/** The error with which `precondition` rejects the operation, or null if it may go ahead. */
export function checkPrecondition(state: AppendState, precondition: Precondition | undefined): PicoError | null {
  try {
    precondition?.(state.assignedInfo());
    return null;
  } catch (error) {
    if (error instanceof PicoError) return error;
    throw error;
  }
}

/** Checks the producer's sequence number. Each request has one, starting at 0 in each producer epoch. */
function decideProducer(state: AppendState, { producerId, producerEpoch, seq }: ProducerStamp): AppendDecision {
  const known = state.producer(producerId);
  if (known === undefined || producerEpoch > known.producerEpoch) {
    if (seq === 0n) return WRITE;
    const situation = known === undefined ? "an unknown producer" : `new producer epoch ${producerEpoch}`;
    return reject(
      new PicoError("bad_request", `${situation} must start at sequence 0, not ${seq}`, {
        what: "producer sequence",
        expected: "0",
        received: seq.toString(),
        isUnknownProducer: known === undefined,
        ...closeDetails(state),
      }),
    );
  }
  if (producerEpoch < known.producerEpoch) return reject(staleEpoch(producerEpoch, known));
  // Those sequences have gaps, so a lower one does not show that this append was stored.
  if ((known.partitionCount ?? 1) > 1) {
    const remedy = "use another producer id, or a higher epoch, to append to a partition directly";
    return reject(new PicoError("conflict", `producer ${JSON.stringify(producerId)} appends to this topic by key; ${remedy}`));
  }
  if (seq <= known.lastSeq) return { kind: "duplicate", lastSeq: known.lastSeq };
  if (seq === known.lastSeq + 1n) return WRITE;
  return reject(
    new PicoError("sequence_gap", `producer sequence ${seq} is out of order: expected ${known.lastSeq + 1n}`, {
      expected: (known.lastSeq + 1n).toString(),
      received: seq.toString(),
      ...closeDetails(state),
    }),
  );
}

export function staleEpoch(producerEpoch: bigint, known: ProducerState): PicoError {
  return new PicoError("fenced", `producer epoch ${producerEpoch} is stale: the current epoch is ${known.producerEpoch}`, {
    producerEpoch: known.producerEpoch.toString(),
  });
}

/** The Durable Streams protocol reports a closed stream before a sequence error (5.2.1), so the error carries that detail. */
function closeDetails({ isClosed, nextOffset }: AppendState): ErrorDetails {
  return isClosed ? { closedAt: nextOffset } : {};
}

/** Decides on a request to a closed stream, once it is known not to be a producer's duplicate. */
function decideOnClosed(state: AppendState, request: AppendRequest): AppendDecision {
  const isCloseOnly = request.close && request.records.length === 0;
  if (isCloseOnly && (request.producer === null || state.closedBy === null)) return { kind: "closed_before" };
  return reject(closedAt(state.nextOffset));
}

/** Compares the UTF-8 bytes (Durable Streams protocol, 5.2), which is code point order. */
function isAbove(left: string, right: string): boolean {
  return Buffer.compare(Buffer.from(left), Buffer.from(right)) > 0;
}

function reject(error: PicoError): AppendDecision {
  return { kind: "reject", error };
}
