/**
 * Counts the memory of the producers that the open streams remember, and keeps it within the node's budget. Each partition of a topic
 * remembers each of its producers, so the limit for one stream does not protect a node.
 *
 * Within the budget, a stream gets additional slots for new producers, and keeps them until they have been idle for days.
 *
 * Over the budget, a new producer must replace an idle one (`producer-slots.ts`). The session table drops idle sessions, whose producers
 * stay in the data objects. If that is not enough, the streams forget the producers that have been idle longest, and the node says so. That
 * never affects one that has written to its stream within an hour, even if the node stays over its budget.
 *
 * Rejecting an append can fail only some partitions of a request, and stop a producer that is already running. So that is the last resort,
 * for a node whose memory is full.
 */
import { hashKey } from "../../../domain/key-hash.ts";
import {
  KAFKA_PRODUCER_IDLE_MS,
  PRODUCER_IDLE_MS,
  PRODUCER_RETRY_MS,
  PRODUCER_SLOTS_MAX,
  PRODUCER_SLOTS_MIN,
} from "../../../domain/limits.ts";
import { PackedRecords } from "../../../engine/records/packed-records.ts";
import { isLastingId, producerSlots } from "../../../engine/records/producer-slots.ts";
import { PRODUCER_MEMORY_BYTES } from "../../../engine/records/tail-fold.ts";
import type { ProducerState, TailState } from "../../../engine/records/tail-state.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { PARENT_HEADER } from "../../../wire/jobs.ts";
import type { AppendRequest } from "../stream-service.ts";
import { isAtLimit } from "./full-stream.ts";
import type { StreamSession } from "./session.ts";

const HOUR_MS = 3600 * 1000;
/** Each step is taken only if the previous ones have not freed enough. */
const IDLE_STEPS_MS = [PRODUCER_IDLE_MS, KAFKA_PRODUCER_IDLE_MS, 6 * HOUR_MS, HOUR_MS];
/** A stream keeps additional slots this long for the producers that have sent one request, and `PRODUCER_IDLE_MS` for the others. */
const ONE_OFF_IDLE_MS = 48 * HOUR_MS;
/** A stream at its limit frees this many slots early, if one-off producers have been idle for an hour. */
const HEADROOM_SLOTS = 10_000;
/** While a merge runs, its producers are in the parents, in the child, and in the child's WAL entry and upload. */
const COPIES_IN_MERGE = 3;
/** A stream with fewer producers forgets none, so that one crowded topic does not affect the node's other streams. */
const MANY_PRODUCERS = 100;
/** Looking for idle producers visits them all, so it happens no more often than this. */
const FORGET_INTERVAL_MS = 60_000;
const REMEDY = "give the node more memory, add nodes, or use fewer producers that live longer";

export interface ProducerStats {
  /** A producer counts once for each open stream that remembers it. */
  readonly count: number;
  readonly bytes: number;
  readonly bytesMax: number;
  /** Those that were forgotten early, to save memory or because their stream had reached its limit. */
  readonly forgottenCount: number;
}

export function hasManyProducers({ tail }: StreamSession): boolean {
  return tail.producerSlots >= MANY_PRODUCERS;
}

export class ProducerMemory {
  /** The sessions that have producers, oldest first, with their part of `#bytes`. */
  readonly #sessions = new Map<StreamSession, number>();
  #bytes = 0;
  #forgottenCount = 0;
  #mayForgetAtMs = 0;

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
    private readonly bytesMax: number,
  ) {
    this.noteOutage();
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isOverBudget(): boolean {
    return this.#bytes > this.bytesMax;
  }

  /** The slots that a merged segment may have. */
  get mergedSlotsMax(): number {
    const fitting = Math.floor(this.bytesMax / (COPIES_IN_MERGE * PRODUCER_MEMORY_BYTES));
    return Math.max(PRODUCER_SLOTS_MIN, Math.min(PRODUCER_SLOTS_MAX, fitting));
  }

  get stats(): ProducerStats {
    let count = 0;
    for (const { tail } of this.#sessions.keys()) count += tail.producers.size + tail.kafkaProducers.size;
    return { count, bytes: this.#bytes, bytesMax: this.bytesMax, forgottenCount: this.#forgottenCount };
  }

  sessions(): Iterable<StreamSession> {
    return this.#sessions.keys();
  }

  /** Call when a session is opened or sealed, and regularly in between. */
  update(session: StreamSession): void {
    // Otherwise each round of splits would add a copy of all producers.
    if (session.isSealed && hasManyProducers(session)) session.tail.forgetPassedOnProducers();
    const bytes = session.tail.producerBytes;
    if (bytes === 0) {
      this.remove(session);
      return;
    }
    this.#bytes += bytes - (this.#sessions.get(session) ?? 0);
    this.#sessions.set(session, bytes);
  }

  remove(session: StreamSession): void {
    this.#bytes -= this.#sessions.get(session) ?? 0;
    this.#sessions.delete(session);
  }

  /** Whether the stream may get additional slots for one more producer. */
  hasRoom(session: StreamSession): boolean {
    this.update(session);
    return !this.isOverBudget && !isAtLimit(session.tail);
  }

  /**
   * Throws `capacity_exceeded` if the children would repeat more producers than the node has room for. A few repeats are let through,
   * because any segment may have `PRODUCER_SLOTS_MIN`. `segmentCount` is that of the topic afterwards.
   */
  checkReshape(parents: readonly StreamSession[], children: readonly TailState[], segmentCount: number): void {
    let addedSlots = 0;
    for (const { producers } of children) addedSlots += producerSlots(producers.keys());
    for (const parent of parents) {
      this.update(parent);
      addedSlots -= producerSlots(parent.tail.producers.keys());
    }
    if (addedSlots <= PRODUCER_SLOTS_MIN) return;
    const addedBytes = addedSlots * PRODUCER_MEMORY_BYTES;
    // The topic's other segments have such producers too, even if they are not open, or come to this node only with a failover.
    if (Math.max(this.#bytes + addedBytes, segmentCount * addedBytes) <= this.bytesMax) return;
    const problem = `both halves would inherit ${addedSlots} producers that write with many keys or none, and the node has no room for that`;
    throw new PicoError("capacity_exceeded", `${problem}: give the node more memory, or give each producer's records one key`);
  }

  /** Call while the node's memory is full. Over the budget, throws `unavailable` if the append would add to a stream's many producers. */
  checkRoom(session: StreamSession, request: AppendRequest): void {
    if (!this.isOverBudget || !hasManyProducers(session) || !addsClientProducer(session, request)) return;
    // A parent holds memory until its children have run. The senders of a queue share few ids, which bounds what they can add.
    if (hasChildJobs(request)) return;
    const message = `cannot add a producer to ${session.entry.name}, because this node's memory is full; ${REMEDY}`;
    throw new PicoError("unavailable", message, { retryAfterSeconds: 5, subcode: "overloaded" });
  }

  /** A producer that could not write only looks idle. So it gets time to retry after an outage, and after the node's start. */
  noteOutage(): void {
    this.#mayForgetAtMs = this.clock.monotonicMs() + PRODUCER_RETRY_MS;
  }

  /** Call regularly, after dropping the idle sessions. */
  forgetIdleProducers(databaseNowMs: number): void {
    const { clock } = this;
    if (clock.monotonicMs() < this.#mayForgetAtMs) return;
    const enlarged = [...this.#sessions.keys()].filter(({ tail }) => tail.hasAdditionalSlots);
    if (!this.isOverBudget && enlarged.length === 0) return;
    this.#mayForgetAtMs = clock.monotonicMs() + FORGET_INTERVAL_MS;
    for (const session of enlarged) this.#freeAdditionalSlots(session, databaseNowMs);
    if (this.isOverBudget) this.#forgetToSaveMemory(databaseNowMs);
  }

  /** Every upload stores all producers, so a stream must not keep the ids of past writers just because there is room. */
  #freeAdditionalSlots(session: StreamSession, nowMs: number): void {
    const { tail } = session;
    tail.forgetProducers(nowMs - PRODUCER_IDLE_MS, (producerId) => tail.hasAdditionalSlots && !isLastingId(producerId));
    tail.forgetProducers(nowMs - ONE_OFF_IDLE_MS, (producerId, producer) => isAdditionalOneOff(session, producerId, producer));
    if (isAtLimit(session.tail)) this.#freeHeadroom(session, nowMs);
    this.update(session);
  }

  #freeHeadroom(session: StreamSession, nowMs: number): void {
    const { tail, entry } = session;
    const oldestFirst = [...tail.producers]
      .filter(([producerId, producer]) => nowMs - producer.lastUsedMs > HOUR_MS && isAdditionalOneOff(session, producerId, producer))
      .sort(([, left], [, right]) => left.lastUsedMs - right.lastUsedMs);
    let count = 0;
    for (const [producerId] of oldestFirst) {
      if (tail.producerSlots <= PRODUCER_SLOTS_MAX - HEADROOM_SLOTS || !tail.hasAdditionalSlots) break;
      tail.forgetProducer(producerId);
      count += 1;
    }
    if (count === 0) return;
    this.#forgottenCount += count;
    const problem = "forgot idle producers of a stream that has reached its limit, so their retries would be stored again";
    this.log.warn(`${problem}; use a topic with more segments or partitions, or fewer producer ids`, { stream: entry.name, count });
  }

  #forgetToSaveMemory(databaseNowMs: number): void {
    const { log, bytesMax: limitBytes } = this;
    for (const idleMs of IDLE_STEPS_MS) {
      const count = this.#forgetUnusedSince(databaseNowMs - idleMs);
      this.#forgottenCount += count;
      if (count > 0) {
        const fields = { count, idleHours: idleMs / HOUR_MS, limitBytes };
        log.warn(`forgot idle producers to save memory, so their retries would be stored again; ${REMEDY}`, fields);
      }
      if (!this.isOverBudget) return;
    }
    log.warn(`the remembered producers exceed their memory budget; ${REMEDY}`, { bytes: this.#bytes, limitBytes });
  }

  #forgetUnusedSince(sinceMs: number): number {
    let count = 0;
    for (const session of this.#sessions.keys()) {
      if (!hasManyProducers(session)) continue;
      count += session.tail.forgetProducers(
        sinceMs,
        (producerId, producer) => mayForget(session.entry, producerId, producer) || isAdditionalOneOff(session, producerId, producer),
      );
      this.update(session);
    }
    return count;
  }
}

function addsClientProducer({ tail }: StreamSession, { producer, kafka, isSettlement }: AppendRequest): boolean {
  if (kafka !== undefined) return !tail.kafkaProducers.has(kafka.stamp.producerId);
  if (producer === null || isSettlement === true) return false;
  return !isLastingId(producer.producerId) && !tail.producers.has(producer.producerId);
}

/** An HTTP request's records are packed only if none of them has a header. */
function hasChildJobs({ producer, records }: AppendRequest): boolean {
  if (producer === null || records instanceof PackedRecords) return false;
  return records.some(({ headers }) => headers.some(({ name }) => name === PARENT_HEADER));
}

/** Whether the producer has sent only one request in its epoch, and the stream would still be full without it. */
function isAdditionalOneOff({ tail }: StreamSession, producerId: string, { lastSeq }: ProducerState): boolean {
  return tail.hasAdditionalSlots && lastSeq === 0n && !isLastingId(producerId);
}

/** An HTTP producer can continue after being forgotten only if it writes to a topic by key, because its sequences then have gaps anyway. */
function mayForget({ segment }: StreamEntry, producerId: string, { partitionCount = 1, keyHashes, isGapless }: ProducerState): boolean {
  if (isLastingId(producerId)) return false;
  if (partitionCount > 1) return true;
  if (segment === undefined) return false;
  if (keyHashes !== undefined) return isGapless !== true;
  // Nothing is recorded, so it may be a Durable Streams producer. That writes to the one segment that has the hash of its id.
  const hash = hashKey(utf8Encoder.encode(producerId));
  return hash < segment.lo || hash >= segment.hi;
}
