/**
 * Finds out whether a topic has keys both where Kafka's Java client puts them, as PicoMQ's clients do, and where librdkafka does. One key
 * can then be in two partitions. It reads a sample on request, so appends cost nothing, and the finding ends when retention removes its cause.
 */
import { hashKey, partitionOf } from "../../domain/key-hash.ts";
import { librdkafkaPartitionOf } from "../../domain/librdkafka-partition.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../lib/errors.ts";
import { KIB } from "../../lib/units.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { SegmentEntry } from "../../metadata/state/entries.ts";
import type { ClusterStreams } from "./cluster-streams.ts";

const SAMPLED_PARTITIONS_MAX = 32;
const READS_IN_FLIGHT_MAX = 4;
/** At each end of a partition. */
const SAMPLE_RECORDS = 200;
const SAMPLE_BYTES = 256 * KIB;
/** A writer that chooses partitions by itself matches either hash now and then, but at least as often it matches neither. */
const MATCHES_PER_MISFIT = 4;

export interface PartitionerCheckDeps {
  readonly metadata: Pick<Metadata, "view">;
  readonly cluster: Pick<ClusterStreams, "peekTails" | "readRange">;
}

export class PartitionerCheck {
  constructor(private readonly deps: PartitionerCheckDeps) {}

  /** Leaves out the partitions that cannot be read. */
  async isMixed(name: string): Promise<boolean> {
    const { metadata, cluster } = this.deps;
    const topic = metadata.view.topics.byName(name);
    if (topic === null || topic.scaling !== null) return false;
    const partitions = metadata.view.topics.activeOf(topic);
    const tails = await cluster.peekTails(partitions.map(({ streamId }) => streamId));
    const tailOf = ({ streamId }: SegmentEntry): number => tails.get(streamId) ?? 0;
    const sampled = partitions.filter((entry) => tailOf(entry) > entry.startOffset).slice(0, SAMPLED_PARTITIONS_MAX);

    const sizes = sizesOf(partitions);
    const counts = { java: 0, librdkafka: 0, neither: 0 };
    await mapConcurrently(sampled, READS_IN_FLIGHT_MAX, async (entry) => {
      const partition = entry.segment.segmentId;
      for (const key of await this.#sampleKeys(entry, tailOf(entry))) {
        const fitsJava = sizes.some((size) => partitionOf(hashKey(key), size) === partition);
        const fitsLibrdkafka = sizes.some((size) => librdkafkaPartitionOf(key, size) === partition);
        if (fitsJava && !fitsLibrdkafka) counts.java += 1;
        if (fitsLibrdkafka && !fitsJava) counts.librdkafka += 1;
        if (!fitsJava && !fitsLibrdkafka) counts.neither += 1;
      }
    });
    return Math.min(counts.java, counts.librdkafka) > MATCHES_PER_MISFIT * counts.neither;
  }

  /** Returns the distinct keys of the oldest and the newest records. */
  async #sampleKeys({ streamId, startOffset }: SegmentEntry, tail: number): Promise<Iterable<Uint8Array>> {
    const keysByHash = new Map<number, Uint8Array>();
    for (const from of new Set([startOffset, Math.max(startOffset, tail - SAMPLE_RECORDS)])) {
      try {
        const { records } = await this.deps.cluster.readRange(streamId, from, Math.min(tail, from + SAMPLE_RECORDS), SAMPLE_BYTES);
        // librdkafka treats an empty key like none.
        for (const { key } of records) if (key !== null && key.length > 0) keysByHash.set(hashKey(key), key);
      } catch (error) {
        if (!isPicoError(error)) throw error;
      }
    }
    return keysByHash.values();
  }
}

/** Returns each number of partitions that the topic has had, because an older key was placed by an earlier one. */
function sizesOf(partitions: readonly SegmentEntry[]): number[] {
  const createdAtMs = partitions.map((entry) => entry.createdAtMs);
  return createdAtMs.flatMap((timeMs, index) => (timeMs === createdAtMs[index + 1] ? [] : [index + 1]));
}
