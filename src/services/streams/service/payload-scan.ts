/**
 * Finds the references to payloads among a stream's own records that are still needed, by the stream or by its forks. Runs on the
 * stream's owner.
 *
 * A sweep deletes what a scan does not find, so a scan never skips: if a record cannot be read, even because it was just trimmed, the
 * scan fails.
 */

import { type ClaimCheck, decodeClaimCheck } from "../../../domain/claim-check.ts";
import type { Engine } from "../../../engine/engine.ts";
import { neededRangeOf } from "../../../engine/objects/retained-range.ts";
import type { OffsetRange } from "../../../engine/objects/writer.ts";
import type { RecordBatchView } from "../../../engine/records/record-batch-view.ts";
import { unavailable } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { scopeIdOf, type TimeWindow, windowOf } from "../../../metadata/state/payload-scope.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { PayloadScanPage, PayloadScanRequest } from "../stream-service.ts";
import { notFound } from "../stream-service.ts";

const SCAN_PAGE_BYTES = MIB;

export interface PayloadScanDeps {
  readonly metadata: Pick<Metadata, "view" | "catchUp">;
  readonly engine: Pick<Engine, "read" | "timestampAt">;
  /** Opens the stream, and resolves with its durable tail once everything assigned so far is durable. */
  readonly settledTail: (entry: StreamEntry) => Promise<number>;
}

/** The offsets that the stream itself wrote and that are still needed, in its base too. Empty, with `start >= end`, if there are none. */
export function ownRetainedRange(view: Pick<View, "streamById" | "forksOf">, { streamId, fork }: StreamEntry): OffsetRange {
  const current = view.streamById(streamId);
  const { start, end } = current === null ? { start: 0, end: 0 } : neededRangeOf(view, current);
  return { start: Math.max(start, fork?.offset ?? 0), end };
}

export async function scanPayloads(deps: PayloadScanDeps, { streamId, period, from }: PayloadScanRequest): Promise<PayloadScanPage> {
  const { metadata } = deps;
  const entry = metadata.view.streamById(streamId);
  if (entry === null) throw notFound(`with id ${streamId}`);
  if (period !== null) await requireClosed(metadata, entry, period);
  return scanWindow(deps, entry, period === null ? null : windowOf(period), from);
}

/** Also scans a window that is still open. That is complete only for a stream that no longer grows, such as one in a backup. */
export async function scanWindow(
  deps: PayloadScanDeps,
  entry: StreamEntry,
  window: TimeWindow | null,
  from: number | null,
): Promise<PayloadScanPage> {
  const { metadata, engine } = deps;
  const retained = ownRetainedRange(metadata.view, entry);
  // A deleted stream has no session. Its forks share only records that were durable.
  if (entry.finalExport !== undefined) throw unavailable(`${entry.name} is still being exported`);
  const end = entry.isDeleted ? retained.end : Math.min(retained.end, await deps.settledTail(entry));
  const range = { start: Math.max(retained.start, from ?? 0), end };
  const start = from === null && window !== null ? await firstAtOrAfter(engine, entry, range, window.startMs) : range.start;
  const claims: ClaimCheck[] = [];
  if (start >= end) return { claims, next: null };
  // A reference may lie behind an open transaction.
  const page = await engine.read(entry, { from: start, end, recordsMax: 0, bytesMax: SCAN_PAGE_BYTES, isUncommitted: true });
  for (const { batch, from: first, to } of page.slices) {
    if (window !== null && batch.baseTimestampMs >= window.endMs) return { claims, next: null };
    for (const claim of claimsIn(batch, { start: first, end: to })) claims.push(claim);
  }
  return { claims, next: page.next < end ? page.next : null };
}

/** Yields the references among the batch's records in a range that is not empty. */
export function* claimsIn(batch: RecordBatchView, { start, end }: OffsetRange): Generator<ClaimCheck> {
  if (!batch.mayHaveReferences) return;
  const cursor = batch.cursorAt(start);
  do {
    const body = cursor.isReference ? cursor.body() : null;
    if (body !== null) yield decodeClaimCheck(body);
  } while (cursor.offset + 1 < end && cursor.next());
}

/** Until this node has applied the close, it may still append a reference to the period. */
async function requireClosed(metadata: PayloadScanDeps["metadata"], entry: StreamEntry, period: number): Promise<void> {
  const isClosed = (): boolean => period < (metadata.view.payloadScope(scopeIdOf(entry))?.closedBelow ?? 0);
  if (!isClosed()) await metadata.catchUp();
  if (!isClosed()) throw unavailable(`${entry.name} still accepts the payloads of period ${period}`);
}

/** `Engine.findByTime` would continue at the trim point after a concurrent trim, and so skip records that a fork needs. */
async function firstAtOrAfter(
  engine: PayloadScanDeps["engine"],
  entry: StreamEntry,
  range: OffsetRange,
  timestampMs: number,
): Promise<number> {
  let { start: low, end: high } = range;
  while (low < high) {
    const middle = low + Math.floor((high - low) / 2);
    if ((await engine.timestampAt(entry, middle)) < timestampMs) low = middle + 1;
    else high = middle;
  }
  return low;
}
