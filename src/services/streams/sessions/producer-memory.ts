/**
 * Counts the memory of the producers that the open streams remember, and keeps it within the node's budget. Each partition of a topic
 * remembers each of its producers, so the limit for one stream does not protect a node.
 *
 * Over the budget, the session table first drops idle sessions, whose producers stay in the data objects. If that is not enough, the
 * streams forget the producers that have been idle longest, and the node says so. A stream never forgets one that has written to it within
 * an hour, even if the node stays over its budget.
 *
 * Rejecting an append can fail only some partitions of a request, and stop a producer that is already running. So that is the last resort,
 * for a node whose memory is full.
 */
import { hashKey } from "../../../domain/key-hash.ts";
import { KAFKA_PRODUCER_IDLE_MS, PRODUCER_IDLE_MS, PRODUCER_RETRY_MS } from "../../../domain/limits.ts";
import { PackedRecords } from "../../../engine/records/packed-records.ts";
import { isLastingId } from "../../../engine/records/producer-slots.ts";
import type { ProducerState } from "../../../engine/records/tail-state.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { PARENT_HEADER } from "../../../wire/jobs.ts";
import type { AppendRequest } from "../stream-service.ts";
import type { StreamSession } from "./session.ts";

const HOUR_MS = 3600 * 1000;
/** Each step is taken only if the previous ones have not freed enough. */
const IDLE_STEPS_MS = [PRODUCER_IDLE_MS, KAFKA_PRODUCER_IDLE_MS, 6 * HOUR_MS, HOUR_MS];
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
  /** Those that were forgotten to save memory. */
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

  get stats(): ProducerStats {
    let count = 0;
    for (const { tail } of this.#sessions.keys()) count += tail.producers.size + tail.kafkaProducers.size;
    return { count, bytes: this.#bytes, bytesMax: this.bytesMax, forgottenCount: this.#forgottenCount };
  }

  sessions(): Iterable<StreamSession> {
    return this.#sessions.keys();
  }

  /** Call when a session is opened, and regularly from then on. */
  update(session: StreamSession): void {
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

  /** Call regularly, after dropping the idle sessions. Does nothing within the budget. */
  forgetIdleProducers(databaseNowMs: number): void {
    const { clock, log, bytesMax: limitBytes } = this;
    if (!this.isOverBudget || clock.monotonicMs() < this.#mayForgetAtMs) return;
    this.#mayForgetAtMs = clock.monotonicMs() + FORGET_INTERVAL_MS;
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
      count += session.tail.forgetProducers(sinceMs, (producerId, producer) => mayForget(session.entry, producerId, producer));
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

/** An HTTP producer can continue after being forgotten only if it writes to a topic by key, because its sequences then have gaps anyway. */
function mayForget({ segment }: StreamEntry, producerId: string, { partitionCount = 1 }: ProducerState): boolean {
  if (isLastingId(producerId)) return false;
  if (partitionCount > 1) return true;
  if (segment === undefined) return false;
  // In an elastic topic, only a Durable Streams producer has no gaps. It writes to the one segment that has the hash of its id.
  const hash = hashKey(utf8Encoder.encode(producerId));
  return hash < segment.lo || hash >= segment.hi;
}
