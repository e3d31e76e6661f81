/**
 * The list of all topics. Kafka's clients get it in one response, so it has a limit, and `topic-choice.ts` decides what a longer one
 * keeps. A client may ask any broker, so each one asks the others which topics are in use there.
 */
import type { Steps } from "../../../lib/async/work-queue.ts";
import { settlesWithin } from "../../../lib/clock.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { sameRegistration } from "../../../lib/identity/registration.ts";
import { supports } from "../../../metadata/commands/features.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { PeerChannel, PeerSender } from "../../../services/ownership/peer-channel.ts";
import type { NamedEntry } from "../../../services/streams/listing/list.ts";
import { ChangedNames } from "../changed-names.ts";
import type { KafkaContext, TopicListing } from "../handler.ts";
import { LISTED_PARTITIONS_MAX, LISTED_TOPICS_MAX } from "../limits.ts";
import { topicNameOf } from "../topic-names.ts";
import { TopicChoice } from "./topic-choice.ts";
import { entryNamed, scanTopics, visibleTopicOf } from "./topic-lookup.ts";

/** The result of a scan of more names is reused for a while, together with the names that have been created since. */
export const RESCANNED_NAMES_MAX = 50_000;
const REUSE_MS = 60_000;
const REUSED_SCANS_MAX = 100;
const STEP_NAMES = 100;
/** A broker that takes longer is represented by its previous reply. */
const PEER_WAIT_MS = 1000;

export interface TopicListDeps extends Pick<KafkaContext, "clock" | "metadata" | "notices" | "work"> {
  readonly partitions: Pick<KafkaContext["partitions"], "usedTopicIds">;
  readonly brokers: Pick<KafkaContext["brokers"], "list">;
  readonly peers: Pick<PeerChannel, "define">;
}

/** The absolute names that a scan has chosen. */
interface Scan {
  readonly names: readonly string[];
  /** Includes the topics that were left out. */
  readonly topicCount: number;
  /** That of `ChangedNames` when the scan began. */
  readonly position: number;
  readonly atMs: number;
}

export class TopicList implements TopicListing {
  readonly changes: ChangedNames;
  readonly #askUsed: PeerSender<object, { readonly topicIds: readonly number[] }>;
  /** By node id, the ids of the topics in use there. */
  readonly #usedElsewhere = new Map<number, readonly number[]>();
  /** By the token's scope. */
  readonly #scans = new LruMap<string, Scan>(REUSED_SCANS_MAX);

  constructor(private readonly deps: TopicListDeps) {
    this.changes = new ChangedNames(deps.metadata);
    this.#askUsed = deps.peers.define("kafka topics in use", async () => ({ topicIds: deps.partitions.usedTopicIds() }));
  }

  async list(grant: Grant | null): Promise<string[]> {
    const { metadata, notices, work } = this.deps;
    const mayBeCut = metadata.view.listedStreamCount + metadata.view.topics.segmentCount > LISTED_TOPICS_MAX;
    const usedIds = mayBeCut ? await this.#usedIds() : new Set<number>();
    const { names, topicCount } = await work.run(mayBeCut ? "topicScan" : "page", this.#choose(grant, usedIds));
    const listed = this.#withinPartitionLimit(names);
    if (listed.length < topicCount) {
      const message =
        "a Kafka client's list of all topics leaves out job output and names with crowded prefixes; name the topics, or narrow its token's scope";
      notices.warn(message, { listed: listed.length, leftOut: topicCount - listed.length });
    }
    return listed.flatMap((name) => topicNameOf(name, grant) ?? []).sort();
  }

  async #usedIds(): Promise<Set<number>> {
    const { clock, metadata, brokers, partitions } = this.deps;
    const others = brokers.list().filter(({ registration }) => !sameRegistration(registration, metadata.registration));
    const asked = others.map(async ({ registration: node }) => {
      const entry = metadata.view.registration(node);
      const address = entry?.addresses.pico ?? entry?.addresses.durableStreams ?? null;
      if (entry === null || address === null || !supports(entry, "topicsInUse")) return;
      const { topicIds } = await this.#askUsed({ kind: "elsewhere", address, node }, {});
      this.#usedElsewhere.set(node.nodeId, topicIds);
    });
    if (asked.length > 0) await settlesWithin(clock, Promise.allSettled(asked), PEER_WAIT_MS);
    for (const nodeId of this.#usedElsewhere.keys()) {
      if (metadata.view.currentRegistration(nodeId)?.state === "ended") this.#usedElsewhere.delete(nodeId);
    }
    return new Set([partitions.usedTopicIds(), ...this.#usedElsewhere.values()].flat());
  }

  *#choose(grant: Grant | null, usedIds: ReadonlySet<number>): Steps<Pick<Scan, "names" | "topicCount">> {
    const { clock, metadata } = this.deps;
    const key = JSON.stringify(grant?.scope ?? null);
    const earlier = this.#scans.get(key);
    const isRecent = earlier !== undefined && clock.monotonicMs() < earlier.atMs + REUSE_MS;
    const changed = isRecent ? this.changes.since(earlier.position) : null;
    const choice = new TopicChoice();
    const add = (entry: NamedEntry): void => choice.add(entry.name, usedIds.has("active" in entry ? entry.topicId : entry.streamId));
    if (earlier !== undefined && changed !== null) {
      yield* this.#lookUp([...earlier.names, ...changed], usedIds, grant, add);
      return { names: choice.choose(LISTED_TOPICS_MAX), topicCount: choice.size + earlier.topicCount - earlier.names.length };
    }
    const { position } = this.changes;
    const scannedCount = yield* scanTopics(metadata.view, grant, add);
    const scan = { names: choice.choose(LISTED_TOPICS_MAX), topicCount: choice.size, position, atMs: clock.monotonicMs() };
    if (scannedCount > RESCANNED_NAMES_MAX) this.#scans.set(key, scan);
    else this.#scans.delete(key);
    return scan;
  }

  /** Like `scanTopics`, for only these names and ids. */
  *#lookUp(names: readonly string[], ids: ReadonlySet<number>, grant: Grant | null, visit: (entry: NamedEntry) => void): Steps<void> {
    const { view } = this.deps.metadata;
    const namesOfIds = [...ids].flatMap((id) => (view.topics.byId(id) ?? view.streamById(id))?.name ?? []);
    for (const [at, name] of [...new Set([...names, ...namesOfIds])].sort().entries()) {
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
