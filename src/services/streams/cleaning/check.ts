/**
 * Decides whether a compacted stream needs a pass, and how far it reaches. A pass rewrites all survivors, so it waits until the new
 * records make up the dirty ratio of the stream's bytes, or until the oldest of them has reached the maximum lag. Expired tombstones
 * cause a pass too. That one leaves the new records alone, or their tombstones would keep causing more.
 */
import type { CleaningPlan } from "../../../engine/cleaning/pass.ts";
import type { Engine } from "../../../engine/engine.ts";
import { stableOffsetOf } from "../../../engine/records/transactions.ts";
import { MIB } from "../../../lib/units.ts";
import { cleanableEndOf } from "../../../metadata/apply/cleaning.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { optionOf } from "../../../wire/stream-settings.ts";

/** A stream with fewer new bytes than this reaches the dirty ratio at most once in this time. */
const SMALL_DIRTY_BYTES = MIB;
export const SMALL_PASS_INTERVAL_MS = 30_000;
/** A busy stream always has records that are about to reach the minimum lag. It is checked at most this many times per lag. */
const CHECKS_PER_MIN_LAG = 16;

export interface CheckDeps {
  readonly metadata: Pick<Metadata, "databaseTimeAgoMs">;
  readonly engine: Pick<Engine, "committedTailState" | "findByTime" | "timestampAt" | "sizes" | "cache">;
}

export interface Verdict {
  /** Null if no pass is due. */
  readonly plan: CleaningPlan | null;
  /** How long until time alone may make a pass due. Infinite if it cannot. */
  readonly waitMs: number;
  /** Whether records that are past the maximum lag still have to be uploaded. */
  readonly needsUpload: boolean;
}

/** Throws what a read throws. */
export async function checkStream(deps: CheckDeps, entry: StreamEntry): Promise<Verdict> {
  const { metadata, engine } = deps;
  const { streamId, name, settings, startOffset, base } = entry;
  const waits: number[] = [];
  /** Notes the wait if the time is not `ageMs` ago yet. For a while after a jump of the database's clock, it seems to be in the future. */
  const hasAged = (atMs: number, ageMs: number): boolean => {
    const leftMs = atMs - metadata.databaseTimeAgoMs(ageMs);
    if (leftMs >= 0) waits.push(Math.min(leftMs + 1, ageMs));
    return leftMs < 0;
  };

  const from = Math.max(startOffset, base?.endOffset ?? 0);
  const stored = await engine.committedTailState(streamId);
  // An open transaction may still abort, so its records must not supersede others.
  const uploaded = stableOffsetOf(stored?.transactions, stored?.nextOffset ?? 0);
  // The base must not be ahead of the tail state in the store, which a restore starts from.
  let end = Math.max(from, Math.min(uploaded, cleanableEndOf(entry)));
  const minLagMs = optionOf(settings, "compactMinLagMs");
  if (minLagMs > 0 && end > from) {
    const cutoffMs = metadata.databaseTimeAgoMs(minLagMs);
    const young = await engine.findByTime({ ...entry, startOffset: from }, end, cutoffMs);
    end = Math.min(end, young.offset);
    if (young.timestampMs !== null) waits.push(Math.max(Math.min(young.timestampMs - cutoffMs, minLagMs), minLagMs / CHECKS_PER_MIN_LAG));
  }

  const maxLagMs = optionOf(settings, "compactMaxLagMs");
  const tail = Math.max(uploaded, engine.cache.log(streamId)?.stableOffset ?? 0);
  const isLate = maxLagMs !== null && tail > from && hasAged(await engine.timestampAt(entry, from), Math.max(maxLagMs, minLagMs));

  const hasBase = base !== undefined && startOffset < base.endOffset;
  const tombstones = hasBase && base.endOffset <= cleanableEndOf(entry) ? base.tombstones : null;
  const dropsTombstones = tombstones !== null && hasAged(tombstones.atMs, optionOf(settings, "tombstoneRetentionMs"));

  let plan: CleaningPlan | null = null;
  if (end > from || dropsTombstones) {
    const { sizes } = engine;
    const baseBytes = hasBase ? await sizes.sizeFrom(base.streamId, startOffset, name) : 0;
    const newBytes =
      end > from ? Math.max(1, (await sizes.sizeFrom(streamId, from, name)) - (await sizes.sizeFrom(streamId, end, name))) : 0;
    const isDirty =
      newBytes >= (baseBytes + newBytes) * optionOf(settings, "compactDirtyRatio") &&
      (newBytes >= SMALL_DIRTY_BYTES || base === undefined || hasAged(base.cleanedAtMs, SMALL_PASS_INTERVAL_MS));
    if (end > from && (isDirty || isLate)) plan = { entry, endOffset: end, dropsTombstones, sizeBytes: baseBytes + newBytes };
    else if (dropsTombstones) plan = { entry, endOffset: from, dropsTombstones, sizeBytes: baseBytes };
  }
  return { plan, waitMs: Math.min(...waits), needsUpload: isLate && uploaded <= from };
}
