/**
 * Counts the records in ranges of offsets. Compaction, thinning, erasures and aborted transactions leave offsets without a record, and
 * nothing stores how many a range has. So the owner reads the part that may have such gaps, up to a limit. The offsets that it has not read
 * count as records, which makes the result an upper bound. It changes nothing, renews no TTL, and any node can do it.
 */
import type { Engine } from "../../engine/engine.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { unavailable } from "../../lib/errors.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { type FeatureDefinition, supports } from "../../metadata/commands/features.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { generationOf } from "../../metadata/state/erasure.ts";
import { notFound, type StreamService } from "../streams/stream-service.ts";
import type { ClusterStreams } from "./cluster-streams.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps, readOnly } from "./owner-calls.ts";
import { streamsOf } from "./units.ts";

/** An older owner neither counts records, nor reports whether a transaction has aborted. */
const COUNTING: FeatureDefinition = { since: 18, label: "counting records" };
/** What one count may read. Its ranges share this equally. */
const READ_BYTES_MAX = 16 * MIB;
const PAGE_BYTES = MIB;
/** A page that only crosses gaps has no bytes, but takes a read too. */
const PAGE_COST_BYTES_MIN = 16 * KIB;
const CONCURRENT_RANGES_MAX = 8;
const REMEMBERED_SCANS_MAX = 4096;

export interface RecordCounterDeps extends OwnerCallsDeps {
  readonly metadata: Metadata;
  readonly streams: Pick<StreamService, "head">;
  readonly cluster: Pick<ClusterStreams, "peek">;
  readonly engine: Pick<Engine, "read" | "mayHaveAborted">;
}

/** The offsets `[from, to)`. Those that are trimmed, or beyond the tail, do not count. */
interface Offsets {
  readonly from: number;
  readonly to: number;
}

/** A plain stream is segment 0. */
export interface SegmentRange extends Offsets {
  readonly segmentId: number;
}

export interface StreamRange extends Offsets {
  readonly entry: StreamEntry;
}

export interface RecordCount {
  /** An upper bound unless `isExact`. */
  readonly records: number;
  readonly isExact: boolean;
  /** False if every offset is known to have a record. */
  readonly mayHaveGaps: boolean;
}

interface ScanRequest extends Offsets {
  readonly bytesMax: number;
}

/** What has been read from some offset on. */
interface Scan {
  readonly next: number;
  readonly recordCount: number;
  readonly costBytes: number;
}

export class RecordCounter {
  readonly #countAtOwner: OwnerCall<ScanRequest, RecordCount>;
  /** A page repeats its count every few seconds, and must not read the same records each time. */
  readonly #scans = new LruMap<string, Scan>(REMEMBERED_SCANS_MAX);

  constructor(private readonly deps: RecordCounterDeps) {
    const count = (entry: StreamEntry, request: ScanRequest) => this.#countHere(entry, request);
    this.#countAtOwner = readOnly(defineOwnerCall(deps, "record count", count, COUNTING));
  }

  /** Without ranges, it counts all records. A segment that does not exist has none. Throws `not_found` for an unknown name. */
  async count(name: string, ranges: readonly SegmentRange[] = []): Promise<RecordCount> {
    const { metadata } = this.deps;
    await requireCurrentView(metadata);
    const entries = streamsOf(metadata.view, name);
    if (entries.length === 0) throw notFound(name);
    if (ranges.length === 0) return this.countRanges(entries.map((entry) => ({ entry, from: 0, to: Number.MAX_SAFE_INTEGER })));
    const bySegment = new Map(entries.map((entry) => [entry.segment?.segmentId ?? 0, entry]));
    return this.countRanges(
      ranges.flatMap(({ segmentId, from, to }) => {
        const entry = bySegment.get(segmentId);
        return entry === undefined ? [] : [{ entry, from, to }];
      }),
    );
  }

  /** Throws `unavailable` if an owner does not respond. */
  async countRanges(ranges: readonly StreamRange[]): Promise<RecordCount> {
    const { cluster, metadata } = this.deps;
    const tails = await cluster.peek([...new Set(ranges.map(({ entry }) => entry.streamId))]);
    const counts: RecordCount[] = [];
    const rangesToScan: StreamRange[] = [];
    for (const range of ranges) {
      const entry = liveEntry(metadata.view, range.entry.streamId);
      if (entry === null) continue;
      const tail = tails.get(entry.streamId);
      if (tail === undefined) throw unavailable(`the records of ${entry.name} cannot be counted, because its node does not respond`);
      const from = Math.max(range.from, entry.startOffset);
      const to = Math.min(range.to, tail.nextOffset);
      if (from >= to) continue;
      // A fork that has not been written to has no state that would tell of its source's transactions.
      const mayHaveGaps = tail.hasAborted === true || entry.fork !== null || from < removalEndOf(entry);
      if (!supports(metadata.view, COUNTING)) counts.push({ records: to - from, isExact: false, mayHaveGaps: true });
      else if (mayHaveGaps) rangesToScan.push({ entry, from, to });
      else counts.push({ records: to - from, isExact: true, mayHaveGaps: false });
    }
    const bytesMax = Math.ceil(READ_BYTES_MAX / Math.max(1, rangesToScan.length));
    await mapConcurrently(rangesToScan, CONCURRENT_RANGES_MAX, async ({ entry, from, to }) => {
      const counted = await this.#countAtOwner(entry.streamId, { from, to, bytesMax });
      if (counted !== null) counts.push(counted.result);
    });
    return {
      records: counts.reduce((sum, { records }) => sum + records, 0),
      isExact: counts.every(({ isExact }) => isExact),
      mayHaveGaps: counts.some(({ mayHaveGaps }) => mayHaveGaps),
    };
  }

  async #countHere({ name, streamId }: StreamEntry, request: ScanRequest): Promise<RecordCount> {
    const { engine, metadata, streams } = this.deps;
    const { nextOffset } = await streams.head(name);
    const entry = liveEntry(metadata.view, streamId);
    if (entry === null) throw notFound(name);
    const from = Math.max(request.from, entry.startOffset);
    const to = Math.min(request.to, nextOffset);
    if (from >= to) return { records: 0, isExact: true, mayHaveGaps: false };
    const gapsEnd = (await engine.mayHaveAborted(entry, to)) ? to : Math.min(to, removalEndOf(entry));
    const scan = await this.#scan(entry, { from, to: Math.max(from, gapsEnd), bytesMax: request.bytesMax });
    const records = scan.recordCount + (to - scan.next);
    const isExact = scan.next >= gapsEnd;
    return { records, isExact, mayHaveGaps: !isExact || records < to - from };
  }

  /** Continues an earlier scan from the same offset, whose cost counts towards the limit. */
  async #scan(entry: StreamEntry, { from, to, bytesMax }: ScanRequest): Promise<Scan> {
    const { engine, metadata } = this.deps;
    // An erasure removes records before it changes the generation.
    const isStable = entry.erased?.isRunning !== true;
    const key = [entry.streamId, generationOf(entry), metadata.view.lossHistory.tag, from].join("/");
    const known = isStable ? this.#scans.get(key) : undefined;
    let scan = known !== undefined && known.next <= to ? known : { next: from, recordCount: 0, costBytes: 0 };
    while (scan.next < to && scan.costBytes < bytesMax) {
      const current = liveEntry(metadata.view, entry.streamId);
      // What remains is still counted correctly as an upper bound.
      if (current === null || current.startOffset > scan.next || generationOf(current) !== generationOf(entry)) break;
      const bounds = { from: scan.next, end: to, recordsMax: 0, bytesMax: Math.min(PAGE_BYTES, bytesMax - scan.costBytes) };
      const page = await engine.read(current, bounds, true);
      const costBytes = scan.costBytes + Math.max(PAGE_COST_BYTES_MIN, page.sizeBytes + page.framingBytes);
      scan = { next: page.next, recordCount: scan.recordCount + page.recordCount, costBytes };
      await new Promise<void>((resolve) => this.deps.clock.soon(resolve));
    }
    if (isStable && scan.next > (known?.next ?? from)) this.#scans.set(key, scan);
    return scan;
  }
}

/** Returns the offset below which compaction, thinning or an erasure may have removed records. */
function removalEndOf({ base, erased, fork }: StreamEntry): number {
  if (erased?.isRunning === true) return Number.POSITIVE_INFINITY;
  const erasedEnd = erased === undefined ? 0 : Math.max(erased.endOffset, fork?.offset ?? 0);
  return Math.max(base?.endOffset ?? 0, erasedEnd);
}
