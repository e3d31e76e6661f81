/** Reads a stream's durable tail for operators, without opening the stream, acquiring it or renewing its TTL. */
import type { Engine } from "../../../engine/engine.ts";
import { mayHaveAborted, stableOffsetOf } from "../../../engine/records/transactions.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { StreamSession } from "../sessions/session.ts";

export interface TailSummary {
  /** As in `StreamInfo`, an open transaction holds back this offset and the close. */
  readonly nextOffset: number;
  /** Null if the stream has never had a record of its own. */
  readonly lastTimestampMs: number | null;
  readonly isClosed: boolean;
  /** Present if the stream is not open, and has records in or behind an open transaction. */
  readonly isHeldBack?: true;
  /** The end of all records, if the stream is open and a transaction holds some back. */
  readonly highWatermark?: number;
  /** Present if a transaction may have aborted, which leaves offsets without a record. A node of 0.11.0 never reports it. */
  readonly hasAborted?: true;
  /** The stored size, if it was requested. */
  readonly sizeBytes?: number;
}

/** The stream must be owned by this node or by none, because another owner may have records that are not uploaded yet. */
export async function peekTail(engine: Engine, entry: StreamEntry, session: StreamSession | undefined): Promise<TailSummary> {
  const firstOffset = entry.fork?.offset ?? 0;
  if (session === undefined) {
    const stored = await engine.tailState(entry.streamId);
    const tail = stored?.nextOffset ?? firstOffset;
    const nextOffset = stableOffsetOf(stored?.transactions, tail);
    const lastTimestampMs = stored !== null && nextOffset > firstOffset ? stored.lastTimestampMs : null;
    const known = { nextOffset, lastTimestampMs, ...(mayHaveAborted(stored?.transactions) && { hasAborted: true as const }) };
    if (nextOffset < tail) return { ...known, isClosed: false, isHeldBack: true };
    return { ...known, isClosed: stored?.isClosed === true || entry.isClosed };
  }
  const { tail, stableOffset: nextOffset, isDurablyClosed: isClosed } = session;
  const { durableOffset, durableTransactions } = session.log;
  const summary = {
    nextOffset,
    isClosed,
    ...(nextOffset < durableOffset && { highWatermark: durableOffset }),
    ...(mayHaveAborted(durableTransactions) && { hasAborted: true as const }),
  };
  if (nextOffset <= firstOffset) return { ...summary, lastTimestampMs: null };
  if (tail.nextOffset === nextOffset) return { ...summary, lastTimestampMs: tail.lastTimestampMs };
  // The session's timestamp is that of an append which is not durable or not committed yet.
  const lastTimestampMs = nextOffset > session.entry.startOffset ? await engine.timestampAt(session.entry, nextOffset - 1) : null;
  return { ...summary, lastTimestampMs };
}

/** Whether `recordCountBelow` may include records that are gone. Only thinning keeps a count of those that it has removed. */
export function hasUncountedGaps({ base, thinned, erased }: StreamEntry, tail: TailSummary | undefined): boolean {
  return (base !== undefined && thinned === undefined) || erased !== undefined || tail?.hasAborted === true;
}
