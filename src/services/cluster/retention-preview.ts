/** Counts the records that a retention would trim if it were set now. It changes nothing, and any node can do it. */
import type { Engine } from "../../engine/engine.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import type { Retention } from "../../metadata/commands/retention.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { isSegment } from "../../metadata/tables/topic-table.ts";
import { limitsOfSegments } from "../streams/retention/ancestor-limits.ts";
import { findTrimPoint } from "../streams/retention/trim-point.ts";
import { notFound, type StreamService } from "../streams/stream-service.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps, readOnly } from "./owner-calls.ts";
import { streamsOf } from "./units.ts";

const CONCURRENT_SEGMENTS_MAX = 8;

export interface RetentionPreviewDeps extends OwnerCallsDeps {
  readonly metadata: Metadata;
  readonly streams: Pick<StreamService, "head">;
  readonly engine: Pick<Engine, "findByTime" | "findBySize">;
}

/** Both count offsets, so they include the records that compaction has removed. */
export interface RetentionEffect {
  readonly records: number;
  readonly trimmedRecords: number;
}

interface SegmentEffect extends RetentionEffect {
  /** How much of the size limit the segment uses. */
  readonly usedBytes: number;
}

export class RetentionPreview {
  readonly #countAtOwner: OwnerCall<Retention, SegmentEffect>;

  constructor(private readonly deps: RetentionPreviewDeps) {
    const count = (entry: StreamEntry, retention: Retention) => this.#countHere(entry, retention);
    this.#countAtOwner = readOnly(defineOwnerCall(deps, "retention preview", count));
  }

  /** Throws `not_found` for an unknown name. */
  async count(name: string, { ms, bytes }: Retention): Promise<RetentionEffect> {
    const { metadata } = this.deps;
    await requireCurrentView(metadata);
    const entries = streamsOf(metadata.view, name);
    if (entries.length === 0) throw notFound(name);
    const measure = async ({ streamId }: StreamEntry, bytesMax: number): Promise<number> =>
      (await this.#countAtOwner(streamId, { ms: null, bytes: bytesMax }))?.result.usedBytes ?? 0;
    const limits = bytes === null ? null : await limitsOfSegments(entries.filter(isSegment), bytes, measure);
    const total = { records: 0, trimmedRecords: 0 };
    await mapConcurrently(entries, CONCURRENT_SEGMENTS_MAX, async ({ streamId, segment }) => {
      const counted = await this.#countAtOwner(streamId, { ms, bytes: limits?.get(segment?.segmentId ?? 0) ?? bytes });
      total.records += counted?.result.records ?? 0;
      total.trimmedRecords += counted?.result.trimmedRecords ?? 0;
    });
    return total;
  }

  async #countHere(entry: StreamEntry, { ms, bytes }: Retention): Promise<SegmentEffect> {
    const { engine, metadata, streams } = this.deps;
    const { nextOffset: end } = await streams.head(entry.name);
    const cutoffMs = ms === null ? null : metadata.databaseTimeAgoMs(ms);
    const { startOffset, bytesLeft } = await findTrimPoint(engine, { entry, retention: { ms, bytes }, end, cutoffMs });
    const usedBytes = (bytes ?? 0) - (bytesLeft ?? 0);
    return { records: end - entry.startOffset, trimmedRecords: startOffset - entry.startOffset, usedBytes };
  }
}
