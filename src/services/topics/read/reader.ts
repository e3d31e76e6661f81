/**
 * Reads a page of a whole topic. Each round asks the owners of the readable segments for their next records and merges them. A
 * round ends early at a sealed segment, whose children may hold the next records.
 */

import { TOPIC_PAGE_RECORDS_MAX } from "../../../domain/limits.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { Hold, RequestHolds } from "../../ownership/request-holds.ts";
import { Reroutes } from "../../ownership/reroutes.ts";
import { currentTopic } from "../find-topic.ts";
import { type Dispatcher, keepsMoving } from "../segments/dispatcher.ts";
import { mergeRuns } from "../segments/merge-runs.ts";
import type { ReadPart } from "../segments/messages.ts";
import type { TopicPage, TopicReadRequest, TopicRecord } from "../topic-service.ts";
import type { ReadProgress } from "./progress.ts";
import { SharedPages } from "./shared-pages.ts";
import { type Start, StartFinder } from "./start.ts";

/** A page that has records ends after this many rounds. */
const ROUNDS_MAX = 16;
/** With more segments, a strict merge would drop most of each round, because the shortest run ends it. */
const STRICT_SEGMENTS_MAX = 16;
/** Another round is not worth its requests once a page is this full. */
const FULL_SHARE = 0.5;

export interface TopicReaderDeps {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "view" | "catchUp" | "databaseNowMs">;
  readonly dispatcher: Dispatcher;
  readonly holds: Pick<RequestHolds, "begin">;
}

/** A page while it is being filled. */
interface Draft {
  topic: TopicEntry;
  progress: ReadProgress;
  readonly records: TopicRecord[];
  sizeBytes: number;
}

type Round =
  | { readonly kind: "up_to_date"; readonly tails: readonly ReadPart[] }
  | { readonly kind: "more" | "full" | "outdated" }
  | { readonly kind: "failed"; readonly error: PicoError };

export class TopicReader {
  readonly #start: StartFinder;
  readonly #shared: SharedPages;

  constructor(private readonly deps: TopicReaderDeps) {
    this.#start = new StartFinder(deps);
    this.#shared = new SharedPages(deps.clock);
  }

  read(request: TopicReadRequest): Promise<TopicPage> {
    const { from, isWoken = false } = request;
    if (!isWoken || typeof from !== "object" || !("position" in from)) return this.#read(request);
    // A shared read must outlast the reader that began it.
    return this.#shared.get(request, from.position, () => this.#read({ ...request, signal: undefined }));
  }

  async #read(request: TopicReadRequest): Promise<TopicPage> {
    const { view } = this.deps.metadata;
    const hold = this.deps.holds.begin(request.signal);
    const draft: Draft = { ...(await this.#findStart(request, hold)), records: [], sizeBytes: 0 };
    const isResumed = typeof request.from === "object" && "position" in request.from;
    const reroutes = new Reroutes(this.deps.clock);
    let isCaughtUp = false;
    for (let rounds = 1; ; rounds++) {
      const isEmpty = draft.records.length === 0;
      draft.topic = currentTopic(view, draft.topic);
      const progress = draft.progress.copy();
      const skippedCount = progress.update(view.topics, draft.topic);
      // The next read reports the gap.
      if (skippedCount > 0 && !isEmpty) return pageOf(draft, null);
      if (skippedCount > 0 && isResumed) throw trimmed(request.name, skippedCount, progress);
      draft.progress = progress;
      const round = await this.#round(request, draft);
      if (round.kind === "up_to_date") {
        // Every segment is closed, so the view is behind. It may also lack partitions that were added before the close.
        if (round.tails.length > 0 || draft.topic.status !== "open" || isCaughtUp) return pageOf(draft, round.tails);
        await this.deps.metadata.catchUp().catch(() => {});
        isCaughtUp = true;
        if (draft.records.length > 0) return pageOf(draft, null);
        continue;
      }
      if (draft.records.length > 0) {
        if (round.kind === "full" || round.kind === "failed" || rounds >= ROUNDS_MAX) return pageOf(draft, null);
      } else if (round.kind === "failed" && !(await hold.briefly(round.error))) throw round.error;
      if (round.kind === "outdated" && !(await reroutes.next())) throw keepsMoving(request.name);
    }
  }

  /** A start at the tail or at a time needs every owner. */
  async #findStart(request: TopicReadRequest, hold: Hold): Promise<Start> {
    for (;;) {
      try {
        return await this.#start.find(request);
      } catch (error) {
        if (!(await hold.untilServed(error))) throw error;
      }
    }
  }

  /** A segment that cannot be read now holds back only its own keys. */
  async #round(request: TopicReadRequest, draft: Draft): Promise<Round> {
    const { metadata, dispatcher } = this.deps;
    const recordsMax = Math.min(request.recordsMax || TOPIC_PAGE_RECORDS_MAX, TOPIC_PAGE_RECORDS_MAX);
    const readable = draft.progress.readable(metadata.view.topics);
    const isStrict = readable.length <= STRICT_SEGMENTS_MAX;
    const limits = { recordsMax: recordsMax - draft.records.length, bytesMax: request.bytesMax - draft.sizeBytes, isStrict };
    const parts = readable.map(({ entry, from }) => ({ streamId: entry.streamId, from }));
    const results = await dispatcher.send("read", { parts, ...limits }, request.listener);
    const read = readable.flatMap((segment, at) => {
      const result = results[at];
      return result?.kind === "done" ? [{ ...segment, run: result.value }] : [];
    });
    const merged = mergeRuns(
      read.map(({ run }) => run),
      limits,
    );
    if (draft.records.length > 0 && merged.sizeBytes > limits.bytesMax) return { kind: "full" };
    for (const { runIndex, record } of merged.records)
      draft.records.push({ segmentId: read[runIndex]?.entry.segment.segmentId ?? 0, record });
    draft.sizeBytes += merged.sizeBytes;
    const tails: ReadPart[] = [];
    let hasAdvanced = false;
    for (const [at, { entry, from, run }] of read.entries()) {
      const taken = merged.runs[at];
      const next = taken?.next ?? from + (taken?.records.length ?? 0);
      draft.progress.advance(entry.segment.segmentId, next - from);
      hasAdvanced ||= next > from;
      if (!run.isClosed) tails.push({ streamId: entry.streamId, from: next });
    }
    const failure = results.find((result) => result.kind === "failed");
    if (failure !== undefined) return failure;
    const isComplete = read.length === results.length;
    if (isComplete && merged.runs.every(({ isUpToDate, isSealed }) => isUpToDate && !isSealed)) return { kind: "up_to_date", tails };
    if (
      merged.isFull ||
      draft.records.length >= Math.min(recordsMax, TOPIC_PAGE_RECORDS_MAX * FULL_SHARE) ||
      draft.sizeBytes >= request.bytesMax * FULL_SHARE
    )
      return { kind: "full" };
    return { kind: isComplete && hasAdvanced ? "more" : "outdated" };
  }
}

/** `tails` is null unless the page is up to date. */
function pageOf({ topic, progress, records, sizeBytes }: Draft, tails: readonly ReadPart[] | null): TopicPage {
  const isEnd = tails?.length === 0 && topic.status !== "open";
  return { topic, records, sizeBytes, position: progress.position, isUpToDate: tails !== null, isEnd, tails: tails ?? [] };
}

function trimmed(name: string, skippedCount: number, progress: ReadProgress): PicoError {
  const records = skippedCount === 1 ? "1 record" : `${skippedCount} records`;
  const message = `${records} of topic ${name} after this position ${skippedCount === 1 ? "has" : "have"} been trimmed; continue from the position in this response`;
  return new PicoError("offset_gone", message, { position: progress.position });
}
