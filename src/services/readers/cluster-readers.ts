/**
 * Finds the readers of a stream or topic on all nodes.
 *
 * The view lists the readers, but only a reader's owner knows for certain which streams it reads. So a *survey* sends one message to each
 * node that owns readers, with the names that all callers on this node have asked about. A cluster without readers needs no survey.
 *
 * Invariants:
 * - A caller gets the result of a survey that began after its call. It therefore sees every join and commit that was acknowledged earlier.
 * - Every reader is accounted for: one that cannot be asked is reported as *unreachable*.
 */
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { sleep } from "../../lib/clock.ts";
import { isPicoError, unavailable } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps } from "../cluster/owner-calls.ts";
import { streamsOf } from "../cluster/units.ts";
import { listenerOf } from "../ownership/owner-listener.ts";
import type { LocalReader, ReaderKind, ReaderName, ReaderProgress } from "./reader.ts";

/** A survey's cost grows with the number of readers, and so does the pause after it, in which the next one's callers gather. */
const PAUSE_MS_PER_READER = 1;
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 4000;
/** A group that is loaded stays in memory for a minute. So after a restart, many thousands of them are loaded over several surveys. */
const LOADS_PER_SURVEY_MAX = 1000;
const CONCURRENT_LOADS_MAX = 16;
/** Surveys fail during every failover, which needs no warning. */
const WARN_AFTER_MS = 60_000;

/** Stands for a reader whose state is corrupt. It may need any record, and never makes progress. */
const UNREADABLE: LocalReader = { activeAtMsIn: () => 0, select: (names) => [...names], positionIn: () => 0, whenDurable: async () => {} };

export interface ClusterReadersDeps extends OwnerCallsDeps {
  readonly log: Logger;
  readonly metadata: Metadata;
}

interface SurveyRequest {
  readonly readerIds: readonly number[];
  readonly names: readonly string[];
}

/** Some readers that could not be asked, and why. */
interface Failure {
  readonly readerIds: readonly number[];
  readonly reason: string;
}

interface SurveyReply {
  readonly found: ReaderProgress[];
  /** The readers that this node does not serve, because they are moving or are meant for another node. */
  readonly elsewhereIds: number[];
  readonly failures: Failure[];
}

export interface StreamReaders {
  /** If any readers are unreachable, this has one entry for all of them. */
  readonly readers: readonly ReaderProgress[];
  readonly unreachableIds: ReadonlySet<number>;
}

type ProgressByStream = ReadonlyMap<string, StreamReaders>;

const NO_READERS: StreamReaders = { readers: [], unreachableIds: new Set() };

export class ClusterReaders {
  readonly #askOwner: OwnerCall<SurveyRequest, SurveyReply>;
  /** The survey that has not begun yet, and so can still take names. */
  #next: { readonly names: Set<string>; readonly result: Promise<ProgressByStream> } | null = null;
  #previous: Promise<unknown> = Promise.resolve();
  /** Monotonic times. */
  #pausedUntilMs = 0;
  #warnAtMs: number | null = null;

  constructor(
    private readonly deps: ClusterReadersDeps,
    private readonly kinds: readonly ReaderKind[],
  ) {
    this.#askOwner = defineOwnerCall(deps, "reader survey", (_entry, request: SurveyRequest) => this.#surveyHere(request));
  }

  /** Returns null if the reader has been deleted. */
  nameOf(readerId: number): ReaderName | null {
    const entry = liveEntry(this.deps.metadata.view, readerId);
    return entry === null ? null : (this.#kindOf(entry)?.nameOf(entry) ?? null);
  }

  /** See `ReaderKind.canMatchUnder`. */
  canMatchUnder(prefix: string): boolean {
    return this.kinds.some((kind) => kind.canMatchUnder?.(prefix) === true);
  }

  /** The view must be current, or this may miss the cluster's first reader. Rejects with a `PicoError` if the database is down. */
  async progressIn(name: string): Promise<StreamReaders> {
    if (this.#listReaders(1).length === 0) return NO_READERS;
    if (this.#next === null) {
      const names = new Set<string>();
      const result = this.#previous.then(() => this.#surveyAfterPause(names));
      this.#next = { names, result };
      this.#previous = result.catch((error: unknown) => this.#noteFailure(error));
    }
    this.#next.names.add(name);
    return (await this.#next.result).get(name) ?? NO_READERS;
  }

  async #surveyAfterPause(names: ReadonlySet<string>): Promise<ProgressByStream> {
    const { clock, metadata } = this.deps;
    const pauseLeftMs = this.#pausedUntilMs - clock.monotonicMs();
    if (pauseLeftMs >= 1) await sleep(clock, pauseLeftMs);
    this.#next = null;
    // An outdated view could name an owner that has been replaced, and that would reply from its outdated memory.
    await requireCurrentView(metadata);
    const readers = this.#listReaders(Number.POSITIVE_INFINITY);
    this.#pausedUntilMs = clock.monotonicMs() + Math.min(PAUSE_MS_MAX, PAUSE_MS_MIN + readers.length * PAUSE_MS_PER_READER);
    const byOwner = Map.groupBy(readers, (entry) => metadata.view.ownerOf(entry)?.owner.name.nodeId);
    const batches = Array.from(byOwner.values(), (entries) => entries.map(({ streamId }) => streamId));
    const replies = (await Promise.all(batches.map((readerIds) => this.#ask({ readerIds, names: [...names] })))).flat();
    const [failure] = replies.flatMap(({ failures }) => failures);
    if (failure === undefined) this.#warnAtMs = null;
    else this.#noteFailure(unavailable(failure.reason));
    return combineReplies(names, replies, metadata.databaseNowMs());
  }

  /** Sends the request to the owner of its first reader, and then asks in the same way for the readers that turn out to be elsewhere. */
  async #ask({ readerIds, names }: SurveyRequest): Promise<SurveyReply[]> {
    const { view } = this.deps.metadata;
    const entries = readerIds.flatMap((readerId) => liveEntry(view, readerId) ?? []);
    const [first] = entries;
    if (first === undefined) return [];
    const liveIds = entries.map(({ streamId }) => streamId);
    try {
      const response = await this.#askOwner(first.streamId, { readerIds: liveIds, names });
      const reply = response?.result ?? { found: [], elsewhereIds: liveIds.slice(1), failures: [] };
      if (reply.elsewhereIds.length === liveIds.length) throw unavailable(`${first.name} is moving to another node`);
      return [reply, ...(await this.#ask({ readerIds: reply.elsewhereIds, names }))];
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return [{ found: [], elsewhereIds: [], failures: [{ readerIds: liveIds, reason: error.message }] }];
    }
  }

  async #surveyHere({ readerIds, names }: SurveyRequest): Promise<SurveyReply> {
    const { clock, metadata, router } = this.deps;
    const { view } = metadata;
    const wanted = new Set(names);
    const reply: SurveyReply = { found: [], elsewhereIds: [], failures: [] };
    const matching: LocalReader[] = [];
    const addToReply = (readerId: number, reader: LocalReader): void => {
      for (const stream of reader.select(wanted)) {
        const positions = streamsOf(view, stream).map(({ streamId }) => [streamId, reader.positionIn(streamId)] as const);
        reply.found.push({ readerId, stream, activeAtMs: reader.activeAtMsIn(stream), isUnreachable: false, positions });
        matching.push(reader);
      }
    };

    const slices = new TimeSlicer(clock);
    const unloaded: StreamEntry[] = [];
    for (const readerId of readerIds) {
      const entry = liveEntry(view, readerId);
      const reader = entry === null ? null : (this.#kindOf(entry)?.ifKnown(entry, wanted) ?? null);
      if (reader !== null) addToReply(readerId, reader);
      else if (entry !== null) unloaded.push(entry);
      else reply.elsewhereIds.push(readerId);
      await slices.step(0);
    }

    await mapConcurrently(unloaded.slice(0, LOADS_PER_SURVEY_MAX), CONCURRENT_LOADS_MAX, async (entry) => {
      try {
        const route = await router.route(entry.name, listenerOf(view, entry.streamId));
        const reader = route.kind === "here" ? await this.#load(entry, wanted) : null;
        if (reader === null) reply.elsewhereIds.push(entry.streamId);
        else addToReply(entry.streamId, reader);
      } catch (error) {
        if (!isPicoError(error)) throw error;
        reply.failures.push({ readerIds: [entry.streamId], reason: error.message });
      }
    });
    const leftIds = unloaded.slice(LOADS_PER_SURVEY_MAX).map(({ streamId }) => streamId);
    if (leftIds.length > 0) reply.failures.push({ readerIds: leftIds, reason: `${leftIds.length} readers are still to be loaded` });
    await Promise.all(matching.map((reader) => reader.whenDurable()));
    return reply;
  }

  async #load(entry: StreamEntry, names: ReadonlySet<string>): Promise<LocalReader | null> {
    try {
      return (await this.#kindOf(entry)?.load(entry, names)) ?? null;
    } catch (error) {
      // Unlike an unreachable reader, this one will not come back. So the queues wait for it only once.
      if (isPicoError(error, "corrupt")) return UNREADABLE;
      throw error;
    }
  }

  #noteFailure(error: unknown): void {
    const { clock, log } = this.deps;
    this.#warnAtMs ??= clock.monotonicMs() + WARN_AFTER_MS;
    if (clock.monotonicMs() < this.#warnAtMs) return;
    this.#warnAtMs = Number.POSITIVE_INFINITY;
    log.warn("failed to ask groups and subscriptions how far they have read; queues keep finished jobs for up to 7 days", { error });
  }

  #listReaders(limitPerKind: number): StreamEntry[] {
    return this.kinds.flatMap(({ streamPrefix }) => this.deps.metadata.view.listStreams(streamPrefix, null, limitPerKind));
  }

  #kindOf({ name }: StreamEntry): ReaderKind | undefined {
    return this.kinds.find(({ streamPrefix }) => name.startsWith(streamPrefix));
  }
}

function combineReplies(names: ReadonlySet<string>, replies: readonly SurveyReply[], nowMs: number): ProgressByStream {
  const allFound = replies.flatMap(({ found }) => found);
  const byStream = Map.groupBy(allFound, ({ stream }) => stream);
  const failedIds = replies.flatMap(({ failures }) => failures).flatMap(({ readerIds }) => readerIds);
  // Sorted, so that each survey names the same reader.
  const unreachableIds = new Set(failedIds.sort((left, right) => left - right));
  const [readerId] = unreachableIds;
  const combined = new Map<string, StreamReaders>();
  for (const stream of names) {
    const readers = byStream.get(stream) ?? [];
    if (readerId !== undefined) readers.push({ readerId, stream, activeAtMs: nowMs, isUnreachable: true, positions: [] });
    combined.set(stream, { readers, unreachableIds });
  }
  return combined;
}
