/**
 * Decides whether an append is written, is a duplicate or is rejected. A pure function of the stream's newest assigned state
 * and the request (see the Durable Streams protocol, 5.2 and 5.2.1).
 *
 * Clients can observe the order of the checks: producer, closed, precondition, match, content type, `Stream-Seq`, keys. For example,
 * a duplicate is acknowledged even if the stream is closed or the match fails.
 */

import { closedAt, PicoError } from "../../../lib/errors.ts";
import type { AppendRequest, Precondition } from "../stream-service.ts";
import { copyRule } from "./copy-rule.ts";
import { kafkaRule } from "./kafka-append.ts";
import { checkKeys } from "./key-rule.ts";
import { keyedRule } from "./keyed-append.ts";
import { type AppendDecision, type AppendState, type ProducerRule, reject } from "./producer-rule.ts";
import { senderRule } from "./sender-rule.ts";
import { sequenceRule } from "./sequence-rule.ts";

const WRITE: AppendDecision = { kind: "write" };

export function decideAppend(state: AppendState, request: AppendRequest): AppendDecision {
  const decision = ruleOf(request)(state, request);
  if (decision !== null) return decision;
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
  const missingKey = state.needsKeys === true ? checkKeys(request.name, request.records) : null;
  return missingKey === null ? WRITE : reject(missingKey);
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

function ruleOf({ kafka, routed, copy, producer }: AppendRequest): ProducerRule {
  if (copy !== undefined) return copyRule;
  if (kafka !== undefined) return kafkaRule;
  if (routed !== undefined && routed.isGapless !== true) return keyedRule;
  return producer?.isSender === true ? senderRule : sequenceRule;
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
