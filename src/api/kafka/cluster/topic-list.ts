/**
 * The list of all topics. Kafka's clients get it in one response, so it has a limit, and `topic-choice.ts` decides what a longer one
 * keeps.
 *
 * Its request has no option that could ask for the outputs of jobs. So the list has only those that Kafka's clients have shown to want:
 * the outputs that they have used by name, and those of a queue that a group's pattern follows.
 */

import type { Steps } from "../../../lib/async/work-queue.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { isJobOutput, namesJobOutput } from "../../../metadata/state/job-outputs.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { NamedEntry } from "../../../services/streams/listing/list.ts";
import { ChangedNames } from "../changed-names.ts";
import type { KafkaContext, TopicListing } from "../handler.ts";
import { LISTED_PARTITIONS_MAX, LISTED_TOPICS_MAX } from "../limits.ts";
import { topicNameOf } from "../topic-names.ts";
import { TopicChoice } from "./topic-choice.ts";
import { entryNamed, scanTopics, visibleTopicOf } from "./topic-lookup.ts";
import { listableCount, usedUntilMs } from "./use-marks.ts";

/** The result of a scan of more names is reused for a while, together with the names that have been created since. */
export const RESCANNED_NAMES_MAX = 50_000;
const REUSE_MS = 60_000;
const REUSED_SCANS_MAX = 100;
const STEP_NAMES = 100;

export type TopicListDeps = Pick<KafkaContext, "clock" | "metadata" | "notices" | "queues" | "work">;

/** The absolute names that a scan has chosen. */
interface Scan {
  readonly names: readonly string[];
  /** Includes the topics that were left out. */
  readonly topicCount: number;
  /** That of `ChangedNames` when the scan began. */
  readonly position: number;
  readonly atMs: number;
}

export function isListed({ metadata, queues }: Pick<KafkaContext, "metadata" | "queues">, entry: NamedEntry): boolean {
  if (!("streamId" in entry) || !isJobOutput(metadata.view, entry)) return true;
  return usedUntilMs(entry.settings, metadata.databaseNowMs()) !== null || queues.outputs.isFollowed(entry.name);
}

export class TopicList implements TopicListing {
  readonly changes: ChangedNames;
  /** By the token's scope. */
  readonly #scans = new LruMap<string, Scan>(REUSED_SCANS_MAX);

  constructor(private readonly deps: TopicListDeps) {
    this.changes = new ChangedNames(deps.metadata);
  }

  async list(grant: Grant | null): Promise<string[]> {
    const { metadata, notices, work } = this.deps;
    const mayBeCut = listableCount(metadata.view) > LISTED_TOPICS_MAX;
    const { names, topicCount } = await work.run(mayBeCut ? "topicScan" : "page", this.#choose(grant));
    const listed = this.#withinPartitionLimit(names);
    if (listed.length < topicCount) {
      const message =
        "a Kafka client's list of all topics leaves out names with crowded prefixes; name the topics, or narrow its token's scope";
      notices.warn(message, { listed: listed.length, leftOut: topicCount - listed.length });
    }
    return listed.flatMap((name) => topicNameOf(name, grant) ?? []).sort();
  }

  *#choose(grant: Grant | null): Steps<Pick<Scan, "names" | "topicCount">> {
    const { clock, metadata } = this.deps;
    const key = JSON.stringify(grant?.scope ?? null);
    const earlier = this.#scans.get(key);
    const isRecent = earlier !== undefined && clock.monotonicMs() < earlier.atMs + REUSE_MS;
    const changed = isRecent ? this.changes.since(earlier.position) : null;
    const choice = new TopicChoice();
    const nowMs = metadata.databaseNowMs();
    const add = (entry: NamedEntry): void => {
      if (!isListed(this.deps, entry)) return;
      choice.add(entry.name, usedUntilMs(entry.settings, nowMs), { isJobOutput: namesJobOutput(metadata.view, entry.name) });
    };
    if (earlier !== undefined && changed !== null) {
      yield* this.#lookUp([...earlier.names, ...changed], grant, add);
      return { names: choice.choose(LISTED_TOPICS_MAX), topicCount: choice.size + earlier.topicCount - earlier.names.length };
    }
    const { position } = this.changes;
    const scannedCount = yield* scanTopics(metadata.view, grant, add);
    const scan = { names: choice.choose(LISTED_TOPICS_MAX), topicCount: choice.size, position, atMs: clock.monotonicMs() };
    if (scannedCount > RESCANNED_NAMES_MAX) this.#scans.set(key, scan);
    else this.#scans.delete(key);
    return scan;
  }

  /** Like `scanTopics`, for only these names. */
  *#lookUp(names: readonly string[], grant: Grant | null, visit: (entry: NamedEntry) => void): Steps<void> {
    const { view } = this.deps.metadata;
    for (const [at, name] of [...new Set(names)].sort().entries()) {
      const entry = entryNamed(view, name);
      if (entry !== null && visibleTopicOf(entry, grant) !== null) visit(entry);
      if (at % STEP_NAMES === 0) yield;
    }
  }

  #withinPartitionLimit(names: readonly string[]): string[] {
    const { topics } = this.deps.metadata.view;
    let roomLeft = LISTED_PARTITIONS_MAX;
    return names.filter((name) => {
      const partitionCount = topics.byName(name)?.active.length ?? 1;
      if (partitionCount > roomLeft) return false;
      roomLeft -= partitionCount;
      return true;
    });
  }
}
