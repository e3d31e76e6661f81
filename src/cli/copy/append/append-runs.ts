/**
 * What a target remembers of the earlier runs of `--append`, so that no record is appended twice, and none is taken for appended that is not.
 *
 * A *run* appends one partition of the original from one offset on, with one routing. Its producer's id says which, and that producer's
 * position in each partition of the target says how far it has got. A repeated command continues its run.
 *
 * | id | routing |
 * | --- | --- |
 * | `<partition's producer>-from-<offset>-direct` | to the partition of the same number, or to an elastic topic as a whole |
 * | `<partition's producer>-from-<offset>-<hash>-<partitions>` | by key |
 * | `<partition's producer>[-from-<offset>]` | not recorded. These come from 0.6.0, or from a copy that kept its offsets |
 *
 * A run also covers the jobs that it leaves out because they had ended. Its id then ends with `-skips-<first such offset>-at-<the backup's
 * time>`, because those jobs may be unfinished in an earlier backup.
 */

import type { ImportProducer } from "../../../domain/import-producer.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { type JsonRecord, RemotePartition } from "../remote/remote-partition.ts";
import { type OriginalPartition, PARTITIONS_AT_ONCE } from "../source/original.ts";
import { findPartitioner, keyOf, PARTITIONERS, type Partitioner } from "../source/partitioners.ts";

const ID_SUFFIX = /^(?:-from-(?<start>\d+)(?:-(?<hash>\w+)(?:-(?<count>\d+))?)?)?(?:-skips-(?<skipped>\d+)-at-(?<atMs>\d+))?$/;

export type Routing = "direct" | { readonly partitioner: Partitioner; readonly count: number };

/** A partition of the target, and the offset of the original up to which it has the run's records. */
export interface Destination {
  readonly remote: RemotePartition;
  position: number;
}

export interface Run {
  readonly producer: string;
  /** Null if it is not recorded. The run then counts as having started at 0. */
  readonly start: number | null;
  readonly skip: { readonly firstOffset: number; readonly backupAtMs: number } | null;
  /** Null for a new run. */
  readonly lastUsedMs: number | null;
  readonly destinations: readonly Destination[];
  readonly destinationOf: (record: JsonRecord) => Destination | undefined;
}

/** Returns the routing into the first `count` partitions of the target, whose layout this is. */
export async function findRouting({ original, target }: CopyPlan, layout: TopicLayout, count: number): Promise<Routing> {
  if (layout.kind === "elastic" || (original.layout.kind !== "elastic" && original.partitions.length === count)) return "direct";
  const partitions = Array.from({ length: count }, (_, id) => RemotePartition.of(target, layout, id));
  return { partitioner: await findPartitioner(partitions), count };
}

/** The runs of one partition of the original. */
export class AppendRuns {
  readonly all: Run[] = [];

  private constructor(
    private readonly plan: CopyPlan,
    private readonly layout: TopicLayout,
    readonly partition: OriginalPartition,
  ) {}

  /** `layout` and `producers` are the target's. */
  static async load(
    plan: CopyPlan,
    layout: TopicLayout,
    partition: OriginalPartition,
    producers: readonly ImportProducer[],
  ): Promise<AppendRuns> {
    const runs = new AppendRuns(plan, layout, partition);
    for (const producer of producers) if (producer.id.startsWith(partition.producer)) await runs.#load(producer);
    return runs;
  }

  /** Whether a run other than `ignored` has appended the record. */
  has(record: JsonRecord, ignored?: Run): boolean {
    return this.covering(record).some((run) => run !== ignored);
  }

  covering(record: JsonRecord): Run[] {
    const { seq } = record;
    return this.all.filter((run) => seq >= (run.start ?? 0) && seq < (run.destinationOf(record)?.position ?? 0));
  }

  /** The runs that cover any offset of the partition. */
  get overlapping(): Run[] {
    const { start, tail } = this.partition;
    return this.all.filter((run) => Math.max(start, run.start ?? 0) < Math.min(tail, endOf(run)));
  }

  /** The first offset of the partition that the target may lack. */
  get firstOpenOffset(): number {
    let offset = this.partition.start;
    for (const run of this.all.toSorted((left, right) => (left.start ?? 0) - (right.start ?? 0))) {
      if ((run.start ?? 0) <= offset) offset = Math.max(offset, Math.min(...positionsOf(run)));
    }
    return Math.min(offset, this.partition.tail);
  }

  /** How far the runs have got that began at or before the partition's trim point, or 0 if there are none. */
  get reachedOffset(): number {
    return Math.max(0, ...this.all.filter(({ start }) => (start ?? 0) <= this.partition.start).flatMap(positionsOf));
  }

  /** The offsets between the partition and the nearest runs before and after it. A partition that adds nothing opens no hole after it. */
  get holes(): { readonly from: number; readonly next: number }[] {
    const { start, tail } = this.partition;
    const { reachedOffset } = this;
    const holes = reachedOffset > 0 && reachedOffset < start ? [{ from: reachedOffset, next: start }] : [];
    const laterStarts = this.all.filter((run) => endOf(run) > tail).map((run) => run.start ?? 0);
    const next = laterStarts.length === 0 ? tail : Math.min(...laterStarts);
    if (next > tail && this.firstOpenOffset < tail) holes.push({ from: tail, next });
    return holes;
  }

  /** Returns the run to continue, or a new one. A run never goes on across trimmed offsets, which another backup may still have. */
  runFor(routing: Routing): Run {
    const { producer, start, firstSkippedOffset: firstOffset } = this.partition;
    const { backupAtMs } = this.plan;
    const skip = firstOffset === undefined || backupAtMs === null ? null : { firstOffset, backupAtMs };
    const route = routing === "direct" ? routing : `${routing.partitioner.hash}-${routing.count}`;
    const suffix = skip === null ? route : `${route}-skips-${firstOffset}-at-${backupAtMs}`;
    const fits = (run: Run): boolean => run.producer.endsWith(suffix) && (run.start ?? 0) <= start && endOf(run) >= start;
    return this.all.find(fits) ?? this.#add({ producer: `${producer}-from-${start}-${suffix}`, start, skip, lastUsedMs: null }, routing);
  }

  async #load({ id, epoch, lastUsedMs }: ImportProducer): Promise<void> {
    const { start, hash, count, skipped, atMs } = ID_SUFFIX.exec(id.slice(this.partition.producer.length))?.groups ?? {};
    const partitioner = PARTITIONERS.find((each) => each.hash === hash);
    const recorded: Routing = partitioner === undefined ? "direct" : { partitioner, count: Number(count) };
    const routing = hash === undefined ? await findRouting(this.plan, this.layout, this.#partitionCountAt(lastUsedMs)) : recorded;
    const skip = skipped === undefined ? null : { firstOffset: Number(skipped), backupAtMs: Number(atMs) };
    const { destinations } = this.#add({ producer: id, start: start === undefined ? null : Number(start), skip, lastUsedMs }, routing);
    await mapConcurrently(destinations, PARTITIONS_AT_ONCE, async (destination) => {
      destination.position = this.layout.kind === "elastic" ? epoch : await destination.remote.positionOf(id);
    });
  }

  /** The first partitions always count, because a producer's time comes from another clock than theirs. */
  #partitionCountAt(atMs: number): number {
    const times = this.layout.segments.map(({ createdAtMs }) => createdAtMs);
    const untilMs = Math.max(atMs, Math.min(...times));
    return times.filter((createdAtMs) => createdAtMs <= untilMs).length;
  }

  #add(facts: Omit<Run, "destinations" | "destinationOf">, routing: Routing): Run {
    const { plan, layout, partition } = this;
    const ids = routing === "direct" ? [partition.id] : Array.from({ length: routing.count }, (_, id) => id);
    const destinations = ids.map((id) => ({
      remote: layout.kind === "elastic" ? new RemotePartition(plan.target, null) : RemotePartition.of(plan.target, layout, id),
      position: 0,
    }));
    const destinationOf = (record: JsonRecord): Destination | undefined => {
      if (routing === "direct") return destinations[0];
      const key = keyOf(record);
      return destinations[key === null ? partition.id % routing.count : routing.partitioner.partitionOf(key, routing.count)];
    };
    const run = { ...facts, destinations, destinationOf };
    this.all.push(run);
    return run;
  }
}

function positionsOf({ destinations }: Run): number[] {
  return destinations.map(({ position }) => position);
}

/** The offset up to which the run has got in any destination. */
export function endOf(run: Run): number {
  return Math.max(...positionsOf(run));
}
