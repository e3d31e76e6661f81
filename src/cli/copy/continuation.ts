/** Decides whether a partition of the target is the beginning of the original's, so that a copy can go on at its tail. */
import type { JsonObject } from "../../lib/json-value.ts";
import type { CopyPlan } from "./copy-plan.ts";
import type { OriginalPartition } from "./original.ts";
import type { Extent, JsonRecord, RemotePartition } from "./remote-partition.ts";

/** How far this machine's clock may lag behind the server's. */
const CLOCK_SKEW_MS_MAX = 60_000;

export interface Continuation extends Extent {
  readonly kind: "continues";
  /** The target's last append time, or 0. No later record can keep an earlier one. */
  readonly lastTimestampMs: number;
}

/** `ahead` has all of the original, and more. */
export type Mismatch = { readonly kind: "differs" | "ahead" } | { readonly kind: "trimmed"; readonly start: number };

export async function findContinuation(
  plan: CopyPlan,
  original: OriginalPartition,
  target: RemotePartition,
  targetConfig: JsonObject,
): Promise<Continuation | Mismatch> {
  const extent = await target.extent();
  const { start, tail } = extent;
  if (tail === 0) return { kind: "continues", ...extent, lastTimestampMs: 0 };
  if (start > original.start && !(await isTrimmedByRetention(plan, original, start, targetConfig))) return { kind: "trimmed", start };
  const end = Math.min(tail, original.tail);
  const [ours, theirs, position] = await Promise.all([
    target.lastRecordIn(start, end),
    original.remote.lastRecordIn(original.start, end),
    target.positionOf(original.producer),
  ]);
  const endsWithCopy = position === tail;
  // Compaction or a trim may have removed the last record on either side. The position is then the only evidence.
  const isComparable = ours !== null && theirs !== null && ours.seq === theirs.seq;
  const matches = isComparable ? hasSameContent(ours, theirs) && (endsWithCopy || timeOf(ours) === timeOf(theirs)) : endsWithCopy;
  if (!matches) return { kind: "differs" };
  return tail > original.tail ? { kind: "ahead" } : { kind: "continues", ...extent, lastTimestampMs: ours?.timestamp ?? 0 };
}

/** A copy would lose such records again, so they are no reason to refuse it. After any other trim, the user wants them back. */
async function isTrimmedByRetention(plan: CopyPlan, original: OriginalPartition, start: number, config: JsonObject): Promise<boolean> {
  const newestTrimmed = await original.remote.lastRecordIn(original.start, Math.min(start, original.tail));
  if (newestTrimmed === null) return true;
  if (!plan.keepsRetention) return false;
  const { retentionMs, retentionBytes } = config;
  if (typeof retentionBytes === "number") return true;
  return typeof retentionMs === "number" && newestTrimmed.timestamp < plan.clock.nowMs() - retentionMs + CLOCK_SKEW_MS_MAX;
}

function hasSameContent(left: JsonRecord, right: JsonRecord): boolean {
  return Bun.deepEquals(contentOf(left), contentOf(right));
}

/** The body of a reference names the place of its payload, which differs in a copy. */
function contentOf({ timestamp: _timestamp, event_time: _eventTime, payload, ...content }: JsonRecord): object {
  return payload === undefined ? content : { ...content, body: payload.sha256 };
}

function timeOf(record: JsonRecord): number {
  return record.event_time ?? record.timestamp;
}
