/** Decides whether a partition of the target is the beginning of the original's, so that a copy can go on at its tail. */

import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import { RETENTION_SETTINGS } from "../../../wire/stream-settings.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { type Extent, type JsonRecord, RemotePartition } from "../remote/remote-partition.ts";
import type { OriginalPartition } from "../source/original.ts";

/** How far this machine's clock may lag behind the server's. */
const CLOCK_SKEW_MS_MAX = 60_000;
/** A page has one record even if that is larger. */
const FIRST_RECORD_BYTES = 1;

export interface Continuation extends Extent {
  readonly kind: "continues";
  /** The target's last append time, or 0. No later record can keep an earlier one. */
  readonly lastTimestampMs: number;
}

/** `ahead` has all of the original, and more. */
export type Mismatch =
  | { readonly kind: "differs" | "ahead" }
  | { readonly kind: "trimmed"; readonly start: number }
  | { readonly kind: "thinned"; readonly thinnedTo: number };

export async function findContinuation(
  plan: CopyPlan,
  original: OriginalPartition,
  target: RemotePartition,
  targetConfig: JsonObject,
): Promise<Continuation | Mismatch> {
  const extent = await target.extent();
  const { start, tail, thinnedTo } = extent;
  if (tail === 0) return { kind: "continues", ...extent, lastTimestampMs: 0 };
  const position = await target.positionOf(original.producer);
  const lacksOldest = start > original.start;
  if (lacksOldest && !(await isTrimmedByRetention(plan, original, { start, isCopy: position > 0 }, targetConfig))) {
    return { kind: "trimmed", start };
  }
  if (thinnedTo > Math.max(original.start, original.thinnedTo)) return { kind: "thinned", thinnedTo };
  const end = Math.min(tail, original.tail);
  const [ours, theirs] = await Promise.all([target.lastRecordIn(start, end), original.remote.lastRecordIn(original.start, end)]);
  const endsWithCopy = position === tail;
  // Compaction or a trim may have removed the last record on either side. The position is then the only evidence.
  const isComparable = ours !== null && theirs !== null && ours.seq === theirs.seq;
  const matches = isComparable ? hasSameContent(ours, theirs) && (endsWithCopy || timeOf(ours) === timeOf(theirs)) : endsWithCopy;
  if (!matches) return { kind: "differs" };
  if (tail > original.tail) return lacksOldest ? { kind: "trimmed", start } : { kind: "ahead" };
  return { kind: "continues", ...extent, lastTimestampMs: ours?.timestamp ?? 0 };
}

/**
 * Whether the target got the original's first records by another way, as it does if both are copies of one topic. A producer's position
 * then does not show which records it has. `layout` is the target's.
 */
export async function beginsAlike({ original, target }: CopyPlan, layout: TopicLayout): Promise<boolean> {
  if (layout.kind === "elastic" || original.layout.kind === "elastic" || layout.segments.length !== original.partitions.length)
    return false;
  for (const { id, remote, producer, start, tail } of original.partitions) {
    const copy = RemotePartition.of(target, layout, id);
    const extent = await copy.extent();
    const shared = [Math.max(start, extent.start), Math.min(tail, extent.tail)] as const;
    if (shared[0] >= shared[1] || (await copy.positionOf(producer)) > 0) continue;
    const pages = await Promise.all([copy.read(...shared, FIRST_RECORD_BYTES), remote.read(...shared, FIRST_RECORD_BYTES)]);
    const [ours, theirs] = pages.map(({ records }) => records[0]);
    if (ours !== undefined && theirs !== undefined && hasSameContent(ours, theirs) && ours.timestamp === theirs.timestamp) return true;
  }
  return false;
}

/** A copy would lose such records again, so they are no reason to refuse it. After any other trim, the user wants them back. */
async function isTrimmedByRetention(
  plan: CopyPlan,
  original: OriginalPartition,
  { start, isCopy }: { readonly start: number; readonly isCopy: boolean },
  config: JsonObject,
): Promise<boolean> {
  const newestTrimmed = await original.remote.lastRecordIn(original.start, Math.min(start, original.tail));
  if (newestTrimmed === null) return true;
  if (!plan.keepsRetention) return false;
  const { retentionMs } = config;
  // Nothing shows what a limit in bytes has removed. So it is only the excuse of an earlier copy, which must be able to go on.
  if (hasSizeLimit(config) && isCopy) return true;
  return typeof retentionMs === "number" && newestTrimmed.timestamp < plan.clock.nowMs() - retentionMs + CLOCK_SKEW_MS_MAX;
}

export function hasSizeLimit(config: JsonObject): boolean {
  return RETENTION_SETTINGS.some(({ name, type }) => type.kind === "size" && typeof config[name] === "number");
}

export function hasSameContent(left: JsonRecord, right: JsonRecord): boolean {
  return Bun.deepEquals(contentOf(left), contentOf(right));
}

/** The body of a reference names the place of its payload, which differs in a copy. */
function contentOf({ timestamp: _timestamp, event_time: _eventTime, payload, ...content }: JsonRecord): object {
  return payload === undefined ? content : { ...content, body: payload.sha256 };
}

export function timeOf(record: JsonRecord): number {
  return record.event_time ?? record.timestamp;
}
