/**
 * The rule for a queue's sender on a plain stream. Its retry learns where the first attempt stored the records, even if another sender
 * has taken its producer id since (`displaced-senders.ts`). In all other cases, it is an ordinary producer.
 */
import type { AppendPosition } from "../../../engine/records/tail-state.ts";
import type { AppendResult } from "../stream-service.ts";
import type { ProducerRule } from "./producer-rule.ts";
import { sequenceRule } from "./sequence-rule.ts";

export const senderRule: ProducerRule = (state, request) => {
  const { producer, records } = request;
  if (producer === null) return null;
  const known = state.sender(producer);
  const isRetry = known?.lastSeq === producer.seq && known.positions?.[0]?.recordCount === records.length;
  return isRetry ? { kind: "duplicate", lastSeq: known.lastSeq, positions: known.positions } : sequenceRule(state, request);
};

/** Returns the result with the offsets and the time that the attempt which stored the records would have reported. */
export function resultAt({ firstOffset, recordCount, timestampMs }: AppendPosition, result: AppendResult): AppendResult {
  return { ...result, startOffset: firstOffset, nextOffset: firstOffset + recordCount, timestampMs };
}
