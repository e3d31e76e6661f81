/**
 * Marks the topics that Kafka clients use, so that every broker's list of all topics keeps them, also after a restart. A consumer with a
 * pattern would never again fetch from a topic that a list has left out.
 *
 * The mark is the option `kafkaUsedUntilMs` of the stream or topic: the database's time until which its use is expected to go on. The longer
 * a use has lasted, the later that is. So a tool that reads every topic once does not displace the topics of a service, and a topic in
 * constant use needs a new mark only each time that the length of its use doubles.
 */

import { BackgroundLoop } from "../../../lib/async/background-loop.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { StreamSettings } from "../../../metadata/commands/command.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import { isJobOutput } from "../../../metadata/state/job-outputs.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { KafkaContext } from "../handler.ts";
import { LISTED_TOPICS_MAX } from "../limits.ts";

const DAY_MS = 86_400_000;
/** In a cluster with fewer streams, only the outputs of jobs get marks, because a list has all other topics anyway. */
const MARKING_STREAMS_MIN = LISTED_TOPICS_MAX / 2;
const MARK_INTERVAL_MS = 1000;
const CONCURRENT_MARKS_MAX = 256;
/** After a longer pause, a new use begins. */
const PAUSE_MS_MAX = 10 * 60_000;
/** A shorter use renews a mark at most once a day. */
const BRIEF_USE_MS = 60_000;
const USE_MS_MAX = 7 * DAY_MS;
/** How long a mark still counts after its time. */
const MARK_GRACE_MS = 30 * DAY_MS;

/** A period in which clients have kept using a topic on this node. */
export interface Use {
  readonly firstAtMs: number;
  readonly lastAtMs: number;
}

export interface UseMarksDeps extends Pick<KafkaContext, "clock" | "log" | "metadata"> {
  readonly onFatal: (error: unknown) => void;
  readonly partitions: Pick<KafkaContext["partitions"], "takeUsedStreamIds">;
}

/** An upper bound of the number of topics. */
export function listableCount(view: View): number {
  return view.listedStreamCount + view.topics.segmentCount;
}

/** Returns null if the topic has no mark that still counts. */
export function usedUntilMs({ options }: StreamSettings, nowMs: number): number | null {
  const untilMs = options?.kafkaUsedUntilMs;
  return typeof untilMs === "number" && nowMs < untilMs + MARK_GRACE_MS ? untilMs : null;
}

/** Returns null if the stored mark covers the use. */
export function renewedMark(storedMs: number | null, { firstAtMs, lastAtMs }: Use): number | null {
  const useMs = Math.min(lastAtMs - firstAtMs, USE_MS_MAX);
  const neededMs = useMs < BRIEF_USE_MS ? lastAtMs - DAY_MS : lastAtMs + useMs;
  return storedMs !== null && storedMs >= neededMs ? null : Math.round(lastAtMs + 3 * useMs);
}

export class UseMarks {
  readonly loop: BackgroundLoop;
  /** By the id of the topic or plain stream. */
  readonly #uses = new LruMap<number, Use>(2 * LISTED_TOPICS_MAX, (id) => this.#unchecked.delete(id));
  /** The keys of `#uses` whose marks may be outdated. */
  readonly #unchecked = new Set<number>();

  constructor(private readonly deps: UseMarksDeps) {
    this.loop = new BackgroundLoop({
      name: "topic_marks",
      task: "marking the topics that Kafka clients use",
      intervalMs: MARK_INTERVAL_MS,
      clock: deps.clock,
      logger: deps.log,
      round: () => this.#round(),
      onFatal: deps.onFatal,
    });
  }

  async #round(): Promise<void> {
    for (const streamId of this.deps.partitions.takeUsedStreamIds()) this.#noteUse(streamId);
    if (this.#unchecked.size === 0) return;
    const { view } = this.deps.metadata;
    const isOutput = (topicId: number): boolean => {
      const entry = liveEntry(view, topicId);
      return entry !== null && isJobOutput(view, entry);
    };
    const topicIds = [...this.#unchecked];
    await mapConcurrently(
      listableCount(view) < MARKING_STREAMS_MIN ? topicIds.filter(isOutput) : topicIds,
      CONCURRENT_MARKS_MAX,
      async (topicId) => {
        await this.#mark(topicId);
        this.#unchecked.delete(topicId);
      },
    );
  }

  #noteUse(streamId: number): void {
    const { metadata } = this.deps;
    const entry = liveEntry(metadata.view, streamId);
    if (entry === null) return;
    const topicId = entry.segment?.topicId ?? streamId;
    const nowMs = metadata.databaseNowMs();
    const earlier = this.#uses.get(topicId);
    const isContinued = earlier !== undefined && nowMs - earlier.lastAtMs <= PAUSE_MS_MAX;
    this.#uses.set(topicId, { firstAtMs: isContinued ? earlier.firstAtMs : nowMs, lastAtMs: nowMs });
    this.#unchecked.add(topicId);
  }

  async #mark(scopeId: number): Promise<void> {
    const { clock, metadata } = this.deps;
    const entry = metadata.view.topics.byId(scopeId) ?? liveEntry(metadata.view, scopeId);
    const use = this.#uses.get(scopeId);
    if (entry === null || use === undefined) return;
    const kafkaUsedUntilMs = renewedMark(usedUntilMs(entry.settings, metadata.databaseNowMs()), use);
    if (kafkaUsedUntilMs === null) return;
    // A topic that has been deleted meanwhile rejects the command, and needs no mark.
    await awaitOutcome(clock, metadata.propose({ type: "set_options", scopeId, options: { kafkaUsedUntilMs }, retention: {} }), entry.name);
  }
}
