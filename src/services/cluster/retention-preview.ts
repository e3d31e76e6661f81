/** Counts the records that a retention would trim now, and measures what a size limit applies to. It changes nothing, on any node. */
import type { Engine } from "../../engine/engine.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { MIB } from "../../lib/units.ts";
import type { Retention } from "../../metadata/commands/retention.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { isSegment } from "../../metadata/tables/topic-table.ts";
import { limitsOfSegments, measureLineages } from "../streams/retention/ancestor-limits.ts";
import { findTrimPoint, sizeLimitOf } from "../streams/retention/trim-point.ts";
import { notFound, type StreamService } from "../streams/stream-service.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps, readOnly } from "./owner-calls.ts";
import type { RecordCounter, StreamRange } from "./record-counter.ts";
import { streamsOf } from "./units.ts";

const CONCURRENT_SEGMENTS_MAX = 8;
/** Measuring reads the index of each data object, so it stops at this size, or at the segment's own limit if that is higher. */
const MEASURED_BYTES_MAX = 16 * 1024 * MIB;

export interface RetentionPreviewDeps extends OwnerCallsDeps {
  readonly metadata: Metadata;
  readonly streams: Pick<StreamService, "head">;
  readonly engine: Pick<Engine, "findByTime" | "findBySize">;
  readonly recordCounter: Pick<RecordCounter, "countRanges">;
}

export interface RetentionEffect {
  readonly records: number;
  readonly trimmedRecords: number;
  /** If false, both are upper bounds. */
  readonly isExact: boolean;
}

/** The size of the keys, bodies and headers in the stream, or in the largest of a topic's active segments with its ancestors. */
export interface LimitedSize {
  /** It may be up to 3 % too low. */
  readonly bytes: number;
  /** If false, the size is at least `bytes`. */
  readonly isComplete: boolean;
}

/** `records` and `trimmedRecords` count offsets. Nodes of 0.11.0 know them by these names. */
interface SegmentEffect {
  readonly records: number;
  readonly trimmedRecords: number;
  /** The offset from which both count. A node of 0.11.0 does not report it. */
  readonly startOffset?: number;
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
    const { recordCounter } = this.deps;
    const entries = await this.#entriesOf(name);
    const measure = (entry: StreamEntry, bytesMax: number) => this.#measure(entry, bytesMax);
    const limits = bytes === null ? null : await limitsOfSegments(entries.filter(isSegment), bytes, measure);
    const trimmedRanges: StreamRange[] = [];
    const keptRanges: StreamRange[] = [];
    await mapConcurrently(entries, CONCURRENT_SEGMENTS_MAX, async (entry) => {
      const effect = await this.#countAtOwner(entry.streamId, { ms, bytes: limits?.get(entry.segment?.segmentId ?? 0) ?? bytes });
      if (effect === null) return;
      const { startOffset = entry.startOffset, trimmedRecords, records } = effect.result;
      trimmedRanges.push({ entry, from: startOffset, to: startOffset + trimmedRecords });
      keptRanges.push({ entry, from: startOffset + trimmedRecords, to: startOffset + records });
    });
    const [trimmed, kept] = await Promise.all([recordCounter.countRanges(trimmedRanges), recordCounter.countRanges(keptRanges)]);
    return { records: trimmed.records + kept.records, trimmedRecords: trimmed.records, isExact: trimmed.isExact && kept.isExact };
  }

  /** Throws `not_found` for an unknown name. */
  async measureSize(name: string): Promise<LimitedSize> {
    const entries = await this.#entriesOf(name);
    const bytesMax = Math.max(MEASURED_BYTES_MAX, ...entries.map(sizeLimitOf));
    const sizes = new Map<number, number>();
    await mapConcurrently(entries, CONCURRENT_SEGMENTS_MAX, async (entry) => {
      sizes.set(entry.streamId, await this.#measure(entry, bytesMax));
    });
    const lineages = await measureLineages(entries.filter(isSegment), bytesMax, async ({ streamId }) => sizes.get(streamId) ?? 0);
    const activeSizes = entries.map(({ streamId, segment }) => {
      if (segment === undefined) return sizes.get(streamId) ?? 0;
      return segment.seal === null ? (lineages.get(segment.segmentId) ?? 0) : 0;
    });
    return { bytes: Math.round(Math.max(...activeSizes)), isComplete: sizes.values().every((bytes) => bytes < bytesMax) };
  }

  async #entriesOf(name: string): Promise<StreamEntry[]> {
    const { metadata } = this.deps;
    await requireCurrentView(metadata);
    const entries = streamsOf(metadata.view, name);
    if (entries.length === 0) throw notFound(name);
    return entries;
  }

  async #measure({ streamId }: StreamEntry, bytesMax: number): Promise<number> {
    return (await this.#countAtOwner(streamId, { ms: null, bytes: bytesMax }))?.result.usedBytes ?? 0;
  }

  async #countHere(entry: StreamEntry, { ms, bytes }: Retention): Promise<SegmentEffect> {
    const { engine, metadata, streams } = this.deps;
    const { nextOffset: end } = await streams.head(entry.name);
    const cutoffMs = ms === null ? null : metadata.databaseTimeAgoMs(ms);
    const { startOffset, bytesLeft } = await findTrimPoint(engine, { entry, retention: { ms, bytes }, end, cutoffMs });
    const usedBytes = (bytes ?? 0) - (bytesLeft ?? 0);
    return { records: end - entry.startOffset, trimmedRecords: startOffset - entry.startOffset, startOffset: entry.startOffset, usedBytes };
  }
}
