/**
 * The model of what the cluster has promised about the records of topics. It learns where a record is from the owner's
 * acknowledgement, even if that never reaches a client, and from reads.
 *
 * Invariants:
 * - A record has at most one position in a topic, in a segment that its key leads to, and a position has one record.
 * - Every record of an acknowledged batch has a position, and no record of a definitely rejected batch has one.
 * - Nothing is acknowledged beyond a seal, or for a request that began after the topic was closed or deleted.
 */
import type { NewRecord, StoredRecord } from "../../../../src/engine/records/record.ts";
import type { PicoError } from "../../../../src/lib/errors.ts";
import type { AppendResult } from "../../../../src/services/streams/stream-service.ts";
import type { StoredPart } from "../../../../src/services/topics/topic-service.ts";
import type { World } from "../../world/world.ts";
import { identityOf, sameRecord } from "../batch.ts";
import { isCertain } from "../model.ts";
import type { SegmentModel, TopicIncarnation } from "./segment-model.ts";
import { type SentRecord, TopicBatch, type TopicBatchPlan } from "./topic-batch.ts";
import type { TopicHistory } from "./topic-history.ts";

export class TopicModel {
  readonly #batches: TopicBatch[] = [];

  constructor(
    private readonly world: World,
    readonly history: TopicHistory,
  ) {}

  /** Call it just before the first attempt. */
  plan(plan: TopicBatchPlan): TopicBatch {
    const batch = new TopicBatch(this.#batches.length, plan, this.world.nowMs);
    this.#batches.push(batch);
    return batch;
  }

  /** Records an owner's response to `records`, which reached it at `arrivedMs`. */
  sawStored(segment: SegmentModel, records: readonly NewRecord[], result: AppendResult, arrivedMs: number): void {
    const { startOffset, nextOffset, timestampMs } = result;
    this.#sawTail(segment, nextOffset);
    if (startOffset === null || timestampMs === null) return;
    const { closedMs, removedMs } = segment.topic;
    const endedMs = closedMs ?? removedMs ?? arrivedMs;
    this.world.check(
      arrivedMs <= endedMs,
      () => `${segment.label} acknowledged an append, but its topic was closed or deleted at ${endedMs}`,
    );
    // The response to a retry that wrote only the missing records does not say which those were.
    if (nextOffset - startOffset < records.length) this.world.trace.count("topic retry written in part");
    else for (const [at, record] of records.entries()) this.sawRecord(segment, { ...record, offset: startOffset + at, timestampMs });
  }

  /** Records that the segment holds `stored`, and returns what was sent. */
  sawRecord(segment: SegmentModel, stored: NewRecord & Pick<StoredRecord, "offset" | "timestampMs">): SentRecord {
    const { world } = this;
    const { offset, timestampMs } = stored;
    const where = () => `offset ${offset} of ${segment.label}`;
    const identity = identityOf(stored);
    const record = identity === null ? undefined : this.#batches[identity.batchId]?.records[identity.index];
    if (record?.batch.plan.name !== segment.topic.name || !sameRecord(record.content, stored))
      throw world.failed(`${where()} holds a record that was not sent to it`);
    const slot = segment.slots[offset];
    if (slot !== undefined) {
      world.check(slot.record === record, () => `${where()} holds record ${record.identity}, but held ${slot.record.identity}`);
      world.check(slot.timestampMs === timestampMs, () => `${where()} has timestamp ${timestampMs}, but had ${slot.timestampMs}`);
      return record;
    }
    const other = segment.topic.positions.get(record);
    world.check(
      other === undefined,
      () => `record ${record.identity} is at ${where()}, and at ${other?.offset} of ${other?.segment.label}`,
    );
    world.check(segment.mayHold(record), () => `record ${record.identity} is at ${where()}, where its key does not lead`);
    world.check(record.batch.effectiveAttempts > 0, () => `record ${record.identity} was rejected, but is at ${where()}`);
    segment.slots[offset] = { record, timestampMs };
    segment.topic.positions.set(record, { segment, offset });
    this.#sawTail(segment, offset + 1);
    return record;
  }

  #sawTail(segment: SegmentModel, tail: number): void {
    const { finalOffset, label } = segment;
    this.world.check(tail <= (finalOffset ?? tail), () => `${label} has records up to ${tail}, but is sealed at ${finalOffset}`);
    segment.tail = Math.max(segment.tail, tail);
  }

  /** Records that a client got an acknowledgement for an attempt that it sent at `sentMs`. */
  sawAcknowledged(batch: TopicBatch, topic: TopicIncarnation, sentMs: number): void {
    const { removedMs, topicId, name } = topic;
    this.world.check(sentMs <= (removedMs ?? sentMs), () => `an append was acknowledged into ${name}, which was deleted at ${removedMs}`);
    if (!batch.ackedMs.has(topicId)) batch.ackedMs.set(topicId, this.world.nowMs);
    this.#checkStored(batch, topic, ({ tail }) => tail);
  }

  /** Checks the positions that a queue's sender was told, whichever attempt stored the records. */
  sawSenderParts(batch: TopicBatch, topic: TopicIncarnation, parts: readonly StoredPart[]): void {
    const { world } = this;
    for (const { segmentId, indexes, result } of parts) {
      const { startOffset, timestampMs } = result;
      if (indexes === undefined || startOffset === null || timestampMs === null) {
        // Only a split or a merge drops positions, once they are old.
        world.check(topic.isElastic && topic.segments.length > 1, () => `the sender of batch ${batch.batchId} was not told its positions`);
        world.trace.count("sender got no positions");
        return;
      }
      if (result.kind === "duplicate") world.trace.count("sender got the positions of a duplicate");
      for (const [rank, index] of indexes.entries()) {
        const segment = topic.segments[segmentId];
        const record = batch.records[index];
        if (segment === undefined || record === undefined) throw world.failed(`batch ${batch.batchId} got a position that cannot exist`);
        this.sawRecord(segment, { ...record.content, offset: startOffset + rank, timestampMs });
      }
    }
  }

  sawRejected(batch: TopicBatch, error: PicoError): void {
    if (isCertain(error) && error.details.isPartial !== true) this.sawNoEffect(batch);
    else if (error.details.isPartial === true) this.world.trace.count("topic append rejected in part");
  }

  /** Records that an attempt stored nothing. */
  sawNoEffect(batch: TopicBatch): void {
    batch.effectiveAttempts -= 1;
    if (batch.effectiveAttempts > 0) return;
    for (const { positions, name } of this.history.topics()) {
      const stored = batch.records.find((record) => positions.has(record));
      this.world.check(stored === undefined, () => `batch ${batch.batchId} was rejected, but record ${stored?.identity} is in ${name}`);
    }
  }

  /** Checks that nothing is missing, after the whole topic has been read. */
  checkWhole(topic: TopicIncarnation): void {
    for (const batch of this.#batches) if (batch.ackedMs.has(topic.topicId)) this.#checkStored(batch, topic, ({ trimPoint }) => trimPoint);
  }

  /** Each record must have a position, unless it can be an unidentified record below `endOf` its segment. */
  #checkStored(batch: TopicBatch, topic: TopicIncarnation, endOf: (segment: SegmentModel) => number): void {
    for (const record of batch.records) {
      if (topic.positions.has(record)) continue;
      this.world.check(
        topic.segments.some((segment) => segment.mayHold(record) && segment.firstUnidentified(0, endOf(segment)) !== null),
        () => `record ${record.identity} was acknowledged, but is not in ${topic.name}`,
      );
    }
  }

  /** The size of the segment's records from `from` on that are known to exist, and of those that may exist besides. */
  bytesFrom(segment: SegmentModel, from: number): { readonly known: number; readonly possible: number } {
    const { topic, slots } = segment;
    const known = slots.slice(from).reduce((sum, slot) => sum + (slot?.record.sizeBytes ?? 0), 0);
    let possible = 0;
    for (const { plan, effectiveAttempts, records } of this.#batches) {
      if (plan.name !== topic.name || effectiveAttempts === 0) continue;
      for (const record of records) if (!topic.positions.has(record) && segment.mayHold(record)) possible += record.sizeBytes;
    }
    return { known, possible };
  }
}
