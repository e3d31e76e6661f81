/**
 * Searches a stream, or a topic's segments one after another. Each owner filters its own records, so only matches travel. A request
 * does a short part of the search, and all state is in its cursor: any node can continue it, and it stops when the client stops asking.
 */

import { hashKey, partitionOf } from "../../domain/key-hash.ts";
import { librdkafkaPartitionOf } from "../../domain/librdkafka-partition.ts";
import type { Engine } from "../../engine/engine.ts";
import type { StoredRecord } from "../../engine/records/record.ts";
import { type Job, type WorkQueue, waitFor } from "../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/units.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { isJobOutput } from "../../metadata/state/job-outputs.ts";
import { subcode } from "../../wire/error-subcodes.ts";
import type { Account } from "../auth/account.ts";
import type { ClusterStreams, ClusterStreamsDeps } from "../cluster/cluster-streams.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps, readOnly } from "../cluster/owner-calls.ts";
import { streamsOf } from "../cluster/units.ts";
import { framedPartsOf, RecordDecoder } from "../schemas/record-decoder.ts";
import type { Schemas } from "../schemas/schemas.ts";
import { withoutEndedJobErrors } from "../streams/ended-job-errors.ts";
import { withoutOutputErrors } from "../streams/output-errors.ts";
import { notFound, type ReadPage, type StreamService } from "../streams/stream-service.ts";
import { JOB_BODY_EXPLANATIONS } from "./job-bodies.ts";
import { addOmissions, listOmissions, OMISSION_REASONS, type Omission, type OmissionCounts } from "./omissions.ts";
import { PageFilter } from "./page-filter.ts";
import { compileFilter, type FilterTerms } from "./record-filter.ts";
import { decodeCursor, encodeCursor, startingState } from "./search-cursor.ts";

const REQUEST_MS = 250;
const PAGE_BYTES = MIB;
/** Above every segment id. It is added to the ranks of the segments that are less likely to have the key. */
const RANK_STEP = 2 ** 32;

export interface SearchDeps extends OwnerCallsDeps {
  readonly metadata: ClusterStreamsDeps["metadata"];
  readonly engine: Pick<Engine, "buffers">;
  readonly streams: Pick<StreamService, "read">;
  readonly cluster: Pick<ClusterStreams, "exists" | "knownTails">;
  readonly schemas: Pick<Schemas, "lookUpFor">;
  readonly work: WorkQueue;
}

export interface SearchRequest {
  readonly terms: FilterTerms;
  readonly segmentId: number | undefined;
  readonly sinceMs: number | null;
  readonly untilMs: number | null;
  readonly matchesMax: number;
  readonly cursor: string | undefined;
  /** Searches the output of a job as if it lacked the workers' errors, so that no condition can reveal them either. */
  readonly hidesErrors?: boolean;
}

export type Match = { readonly segmentId?: number; readonly record: StoredRecord };
/** `offset` and `end` are those of the `SearchState`. */
type ScanRequest = SearchRequest & { readonly offset: number; readonly end: number; readonly bytesMax: number };

export interface FoundMatches {
  readonly matches: readonly Match[];
  readonly matchBytes: number;
  readonly contentType: string;
  readonly decoder: RecordDecoder;
  readonly progress: {
    readonly searched: number;
    readonly total: number;
    readonly skipped: number;
    readonly omissions: Omission[];
    /** The cursor that continues the search, or null at its end. */
    readonly next: string | null;
  };
}

interface Scan {
  readonly matches: Match[];
  readonly from: number;
  readonly next: number;
  readonly end: number;
  readonly skipped: number;
  readonly omissions: OmissionCounts;
  readonly readBytes: number;
  readonly matchBytes: number;
}

export class Search {
  readonly #scanAtOwner: OwnerCall<ScanRequest, Scan>;

  constructor(private readonly deps: SearchDeps) {
    this.#scanAtOwner = readOnly(
      defineOwnerCall(deps, "search", (entry, request: ScanRequest, signal) => deps.work.run("search", this.#scan(entry, request), signal)),
    );
  }

  /** Charges `account` for the records that do not match. The others are charged with the response. */
  async find(name: string, request: SearchRequest, account: Account | undefined, signal: AbortSignal): Promise<FoundMatches> {
    const { clock, cluster, metadata } = this.deps;
    const { terms, segmentId, matchesMax, cursor } = request;
    compileFilter(terms);
    const resumed = cursor ? decodeCursor(cursor) : null;
    if (!cluster.exists(name)) await requireCurrentView(metadata);
    const entries = streamsOf(metadata.view, name).filter(
      ({ segment }) => segmentId === undefined || segmentId === (segment?.segmentId ?? 0),
    );
    const [first] = entries;
    if (first === undefined) throw notFound(segmentId === undefined ? name : `${name}?segment=${segmentId}`);
    const state = resumed ?? startingState(await this.#count(entries, request), entries.length);
    const matches: Match[] = [];
    let matchBytes = 0;
    const result = (next: string | null) => {
      const { searched, skipped } = state;
      const total = next === null ? searched : Math.max(state.total, searched);
      const omissions = listOmissions(state.omissions, terms.isOfJobs ? JOB_BODY_EXPLANATIONS : {});
      const progress = { searched, total, skipped, omissions, next };
      return { matches, matchBytes, contentType: first.settings.contentType, decoder: this.#decoderOf(first), progress };
    };
    const bytesMax = Math.min(PAGE_BYTES, account?.lowest("readBytesPerSec") ?? PAGE_BYTES);
    const deadlineMs = clock.monotonicMs() + REQUEST_MS;
    let mustPause = false;
    const ranked = this.#rank(name, entries, terms.key, state.partitionCount);
    const remaining = ranked.filter(({ rank }) => rank >= state.rank);
    for (const { entry, rank } of remaining) {
      const { streamId } = entry;
      if (resumed === null || rank > state.rank) Object.assign(state, { rank, streamId, offset: 0, end: 0 });
      else if (streamId !== state.streamId) {
        throw new PicoError("conflict", `${name} was replaced during the search; start again`, subcode("stream_replaced"));
      }
      do {
        if (mustPause) return result(encodeCursor(state));
        const part = { ...request, offset: state.offset, end: state.end, bytesMax, matchesMax: matchesMax - matches.length };
        const scan = (await this.#scanAtOwner(streamId, part, signal))?.result;
        // A segment is removed once it has no records, but the end of the whole stream must not pass for the end of the search.
        if (scan === undefined && !cluster.exists(name)) throw notFound(name);
        if (scan === undefined) break;
        state.offset = scan.next;
        state.end = scan.end;
        state.searched += scan.next - scan.from;
        state.skipped += scan.skipped;
        for (const reason of OMISSION_REASONS) addOmissions(state.omissions, reason, scan.omissions[reason] ?? 0);
        matches.push(...scan.matches);
        matchBytes += scan.matchBytes;
        const waitMs = account?.charge("read", scan.readBytes - scan.matchBytes) ?? 0;
        mustPause = waitMs > 0 || matches.length >= matchesMax || matchBytes >= bytesMax || clock.monotonicMs() >= deadlineMs;
      } while (state.offset < state.end);
    }
    return result(null);
  }

  /**
   * The key's segments come first, and then the partition that librdkafka chooses with its different hash. The others may have the key
   * too, because a producer can choose any partition.
   */
  #rank(name: string, entries: readonly StreamEntry[], key: string | undefined, partitionCount: number) {
    const isElastic = Boolean(this.deps.metadata.view.topics.byName(name)?.scaling);
    const keyBytes = utf8Encoder.encode(key);
    const hash = hashKey(keyBytes);
    const librdkafkaPartition = isElastic ? null : librdkafkaPartitionOf(keyBytes, partitionCount);
    const ranked = entries.map((entry) => {
      const { segmentId = 0, lo = 0, hi = 0 } = entry.segment ?? {};
      const isLikely = key === undefined || (isElastic ? lo <= hash && hash < hi : segmentId === partitionOf(hash, partitionCount));
      const steps = isLikely ? 0 : segmentId === librdkafkaPartition ? 1 : 2;
      return { entry, rank: segmentId + steps * RANK_STEP };
    });
    return ranked.sort((left, right) => left.rank - right.rank);
  }

  async #count(entries: readonly StreamEntry[], { sinceMs, untilMs }: SearchRequest): Promise<number> {
    const ids = entries.map(({ streamId }) => streamId);
    const starts = sinceMs === null ? null : await this.deps.cluster.knownTails(ids, { sinceMs });
    const ends = await this.deps.cluster.knownTails(ids, { sinceMs: untilMs });
    return entries.reduce(
      (sum, { streamId: id, startOffset }) => sum + Math.max(0, (ends.get(id) ?? 0) - (starts?.get(id) ?? startOffset)),
      0,
    );
  }

  /** Returns a decoder for the records of a stream or topic, or null if they have no schemas. */
  decoderFor(name: string): RecordDecoder | null {
    const [first] = streamsOf(this.deps.metadata.view, name);
    return first === undefined || framedPartsOf(first.settings).length === 0 ? null : this.#decoderOf(first);
  }

  #decoderOf({ settings, segment, streamId }: StreamEntry): RecordDecoder {
    return new RecordDecoder(framedPartsOf(settings), this.deps.schemas.lookUpFor(segment?.topicId ?? streamId));
  }

  /** Reads and filters one page. Its memory is then released, so the matches are copies. */
  *#scan(entry: StreamEntry, request: ScanRequest): Job<Scan> {
    const { sinceMs, offset, end, bytesMax, hidesErrors } = request;
    const loan = this.deps.engine.buffers.openLoan();
    const isStart = end === 0 || offset < entry.startOffset;
    const from = !isStart ? offset : sinceMs === null ? "start" : { sinceMs };
    const stored = yield* waitFor(this.deps.streams.read({ name: entry.name, from, recordsMax: 0, bytesMax, isScan: true, loan }));
    const withoutErrors = isJobOutput(this.deps.metadata.view, entry) ? withoutOutputErrors : withoutEndedJobErrors;
    const scan = yield* this.#filter(entry, hidesErrors === true ? withoutErrors.page(stored) : stored, request);
    loan.release();
    return scan;
  }

  *#filter(entry: StreamEntry, page: ReadPage, request: ScanRequest): Job<Scan> {
    const { nextOffset, highWatermark } = page.info;
    const filter = new PageFilter(request, framedPartsOf(entry.settings).length === 0 ? null : this.#decoderOf(entry));
    const earlyEnd = yield* filter.run(page.slices);
    const { skipped, omissions, readBytes, matchBytes } = filter;
    if (earlyEnd === null && highWatermark !== undefined && page.next >= nextOffset) {
      addOmissions(omissions, "open_transaction", highWatermark - nextOffset);
    }
    const matches = filter.matches.map((record) => ({ ...(entry.segment && { segmentId: entry.segment.segmentId }), record }));
    const streamEnd = page.isUpToDate ? page.next : request.end || nextOffset;
    const end = earlyEnd?.reason === "until" ? earlyEnd.offset : streamEnd;
    return { matches, from: page.from, next: earlyEnd?.offset ?? page.next, end, skipped, omissions, readBytes, matchBytes };
  }
}
