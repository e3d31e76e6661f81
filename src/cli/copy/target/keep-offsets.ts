/**
 * Copies records to their own offsets. The copy's tail is all the progress there is to remember, so no record can be stored twice.
 *
 * Invariant: nothing is written unless every partition of the target is the beginning of the original's.
 */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { formatCount } from "../../../lib/format-count.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { noteThinnedRecords, readOriginalParts } from "../plan/original-parts.ts";
import { EARLIER_GENERATION, Refusal, type Remedy } from "../remote/refusal.ts";
import { RemotePartition } from "../remote/remote-partition.ts";
import { isSameStream, type OriginalPartition, PARTITIONS_AT_ONCE } from "../source/original.ts";
import { withEventTime, withTickets } from "../source/parts.ts";
import { type Continuation, findContinuation, hasSizeLimit, type Mismatch } from "./continuation.ts";

export class OffsetCopy {
  /** Set by `run` if the target is the backup's own stream, and never lacked any of its records. */
  isNeedless = false;
  /** The records that this run has given a new append time. */
  #retimedCount = 0;

  /** `layout` and `config` are the target's. */
  constructor(
    private readonly plan: CopyPlan,
    private readonly layout: TopicLayout,
    private readonly config: JsonObject,
  ) {}

  /** Throws `Refusal`. */
  async run(): Promise<void> {
    const { original, target, progress, problems, isBackup, report } = this.plan;
    await this.#checkShape();
    const starts = await mapConcurrently(original.partitions, PARTITIONS_AT_ONCE, async (partition) => {
      const continuation = await this.#continuationOf(partition);
      progress.advance(partition, continuation.tail, 0);
      return { partition, continuation };
    });
    await mapConcurrently(starts, PARTITIONS_AT_ONCE, async ({ partition, continuation }) => {
      for (let from = continuation; !(await this.#copyFrom(partition, from)); ) from = await this.#continuationOf(partition);
      await this.#trim(partition);
    });
    report(`copied ${formatCount(progress.recordCount, "record")} to ${target.name}, at their offsets`);
    progress.isReported = true;
    const hasRestoredNothing = isBackup && progress.recordCount === 0;
    const lacksOldest = starts.some(({ partition, continuation }) => continuation.start > partition.start);
    this.isNeedless = hasRestoredNothing && !lacksOldest && isSameStream(original.layout, this.layout) && !(await this.#hasEarlierRun());
    if (this.#retimedCount > 0) {
      report(`${formatCount(this.#retimedCount, "record")} got a new append time, because a payload cannot keep its own`);
    }
    if (lacksOldest) {
      const cause = hasSizeLimit(this.config) ? "retention or a trim" : "retention";
      const lack = `${cause} has removed the oldest records from ${target.name}; to get those, use --as and --no-retention`;
      if (hasRestoredNothing) problems.push(lack);
      else report(lack);
    }
  }

  async #checkShape(): Promise<void> {
    const { original, target } = this.plan;
    const { kind, segments } = this.layout;
    if (kind === "elastic")
      throw new Refusal(`${target.name} is an elastic topic, which cannot keep offsets`, ["otherName", "appendByKey"]);
    const count = original.partitions.length;
    if (segments.length === count) return;
    const problem = `${target.name} has ${formatCount(segments.length, "partition")}, and the original has ${count}${this.#lateBackupHint()}`;
    throw new Refusal(problem, await this.#remediesForOtherRecords());
  }

  async #continuationOf(partition: OriginalPartition): Promise<Continuation> {
    const target = this.#targetOf(partition);
    const found = await findContinuation(this.plan, partition, target, this.config);
    if (found.kind === "continues") return found;
    const { start } = await target.extent();
    // Nothing is left to compare, which does not make the records different.
    const hasLostAll = start > partition.start && start >= partition.tail && isSameStream(this.plan.original.layout, this.layout);
    throw await this.#refusalOf(hasLostAll ? { kind: "trimmed", start } : found, target);
  }

  /** Returns false if another append came first. That may be a request of an earlier run. */
  async #copyFrom(partition: OriginalPartition, { tail, lastTimestampMs }: Continuation): Promise<boolean> {
    const { source, target, progress } = this.plan;
    const { producer } = partition;
    const copy = this.#targetOf(partition);
    let keptFromMs = lastTimestampMs;
    for await (const part of readOriginalParts(this.plan, partition, tail, lastTimestampMs > 0)) {
      await noteThinnedRecords(this.plan, partition, part, lastTimestampMs > 0 ? tail : 0);
      const { from, next, records } = part;
      let retimedCount = 0;
      const timed = records.map((record) => {
        // Append times never decrease, so the new one of a payload applies to all later records too.
        if (record.payload !== undefined) keptFromMs = Number.POSITIVE_INFINITY;
        if (record.timestamp >= keptFromMs) return record;
        retimedCount += 1;
        return withEventTime(record);
      });
      const otherTail = await copy.write({ from, next, records: await withTickets(timed, source, target), producer, append: false });
      // After a lost response, the tail is `next`. Other appends could move it there too, but not the producer's position.
      const isStored = otherTail === null || (otherTail === next && (await copy.positionOf(producer)) === next);
      if (!isStored) return false;
      this.#retimedCount += retimedCount;
      progress.noteStored(copy, records);
      progress.advance(partition, next, records.length);
    }
    return true;
  }

  /** Trims only a gap. A repeated copy keeps the records that the original has trimmed in the meantime. */
  async #trim(partition: OriginalPartition): Promise<void> {
    if (partition.start === 0 || this.config.protected === true) return;
    const copy = this.#targetOf(partition);
    const { start } = await copy.extent();
    if (start < partition.start && (await copy.lastRecordIn(start, partition.start)) === null) await copy.trim(partition.start);
  }

  #targetOf({ id }: OriginalPartition): RemotePartition {
    return RemotePartition.of(this.plan.target, this.layout, id);
  }

  async #refusalOf(mismatch: Mismatch, { label }: RemotePartition): Promise<Refusal> {
    switch (mismatch.kind) {
      case "trimmed": {
        const problem = `${label} is trimmed up to offset ${mismatch.start}, and records cannot be put before that`;
        return new Refusal(problem, ["otherNameWithoutRetention"]);
      }
      case "thinned": {
        const problem = `${label} is thinned up to offset ${mismatch.thinnedTo}, and records cannot be put into its gaps`;
        return new Refusal(problem, ["otherNameWithoutRetention"]);
      }
      case "ahead":
        return new Refusal(`${label} already has the original's records, and newer ones${this.#lateBackupHint()}`, ["otherName"]);
      case "differs":
        return new Refusal(`${label} has records that the original does not have`, await this.#remediesForOtherRecords());
    }
  }

  #lateBackupHint(): string {
    const { isBackup, original, target } = this.plan;
    if (!isBackup || !isSameStream(original.layout, this.layout)) return "";
    return `; this backup was taken of the present ${target.name}, so to undo a delete, ${EARLIER_GENERATION}`;
  }

  /** Whether any copy of the original has stored records in the target, with or without `--append`. */
  async #hasEarlierRun(): Promise<boolean> {
    const { original, target } = this.plan;
    return (await target.producers()).some(({ id }) => original.partitions.some(({ producer }) => id.startsWith(producer)));
  }

  /** Offers only commands that store no record twice. */
  async #remediesForOtherRecords(): Promise<Remedy[]> {
    const { original } = this.plan;
    if (isSameStream(original.layout, this.layout)) return ["otherName"];
    // The copy of a closed original is closed too, so nothing can follow it.
    if (!(await this.#hasEarlierRun())) return original.isClosed ? ["otherName"] : ["otherName", "replace"];
    return this.layout.segments.length === original.partitions.length ? ["otherName", "append"] : ["otherName"];
  }
}
