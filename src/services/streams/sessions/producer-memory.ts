/**
 * Counts the memory of the producers that the open streams remember, and keeps it within the node's budget. Each partition of a topic
 * remembers each of its producers, so the limit for one stream does not protect a node.
 *
 * - Above `producerCacheBytes`, the session table drops idle sessions early. Their producers stay in the data objects. Also, a new producer
 *   makes a partition forget those that have not written to it for a week.
 * - At `producersBytesMax`, a stream with many producers rejects a new one, unless that replaces another.
 *
 * A producer that may still retry is never forgotten here, and a known producer is never rejected.
 */
import type { MemoryBudgets } from "../../../domain/memory/memory-budgets.ts";
import { hasExpiredKafkaProducer } from "../../../engine/records/kafka-producers.ts";
import { isLastingId } from "../../../engine/records/producer-slots.ts";
import type { Clock } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";
import type { LogFields, Logger } from "../../../lib/telemetry/log.ts";
import { MIB } from "../../../lib/units.ts";
import type { AppendRequest } from "../stream-service.ts";
import type { ProducerAccount, StreamSession } from "./session.ts";

/** A stream with fewer producers always takes another, so that one crowded topic does not block the node's other streams. */
const MANY_PRODUCERS = 100;
const WARNING_INTERVAL_MS = 60_000;

export type ProducerBudgets = Pick<MemoryBudgets, "producerCacheBytes" | "producersBytesMax">;

export interface ProducerStats {
  /** A producer counts once for each open stream that remembers it. */
  readonly count: number;
  readonly bytes: number;
  readonly bytesMax: number;
}

export function hasManyProducers({ tail }: StreamSession): boolean {
  return tail.producerSlots >= MANY_PRODUCERS;
}

export class ProducerMemory implements ProducerAccount {
  /** The sessions that have producers, oldest first, with their part of `#bytes`. */
  readonly #sessions = new Map<StreamSession, number>();
  #bytes = 0;
  /** When each warning was last logged. */
  readonly #warnedAtMs = new Map<string, number>();

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
    private readonly budgets: ProducerBudgets,
  ) {}

  get bytes(): number {
    return this.#bytes;
  }

  get isOverBudget(): boolean {
    return this.#bytes > this.budgets.producerCacheBytes;
  }

  get stats(): ProducerStats {
    let count = 0;
    for (const { tail } of this.#sessions.keys()) count += tail.producers.size + tail.kafkaProducers.size;
    return { count, bytes: this.#bytes, bytesMax: this.budgets.producersBytesMax };
  }

  sessions(): Iterable<StreamSession> {
    return this.#sessions.keys();
  }

  /** Call when a session is opened, and after its producers may have changed. */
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

  /** Call before an append is written. Throws `unavailable` if its producer is new to the stream, and there is no memory for it. */
  checkAppend(session: StreamSession, request: AppendRequest, nowMs: number): void {
    if (!this.isOverBudget || !hasManyProducers(session)) return;
    const { tail } = session;
    const { kafka, producer } = request;
    if (kafka !== undefined) {
      if (tail.kafkaProducers.has(kafka.stamp.producerId) || hasExpiredKafkaProducer(tail.kafkaProducers, nowMs)) return;
    } else {
      if (producer === null || tail.producer(producer.producerId) !== undefined) return;
      if (this.#forgetIdleProducers(session, nowMs)) return;
      // In a full stream, the new producer replaces another. The ids of senders and of the server come from small pools.
      if (tail.isFullOfProducers || producer.isSender === true || isLastingId(producer.producerId)) return;
    }
    if (this.#bytes >= this.budgets.producersBytesMax) this.#reject(session);
  }

  /** Returns true if it forgot any. */
  #forgetIdleProducers(session: StreamSession, nowMs: number): boolean {
    const count = session.tail.forgetIdleProducers(nowMs);
    if (count === 0) return false;
    this.update(session);
    this.#warn("forgetting a topic's producers that have been idle for a week, to save memory; reuse producer ids to avoid this", {
      stream: session.entry.name,
      count,
    });
    return true;
  }

  #reject({ entry }: StreamSession): never {
    const limit = `${Math.round(this.budgets.producersBytesMax / MIB)} MiB`;
    const remedy = "give the node more memory, add nodes, or use fewer producers that live longer";
    const reason = `the producers that this node remembers have reached their limit of ${limit}, so it takes no new ones; ${remedy}`;
    this.#warn(reason, { stream: entry.name, bytes: this.#bytes });
    throw unavailable(reason);
  }

  #warn(message: string, fields: LogFields): void {
    const nowMs = this.clock.monotonicMs();
    const warnedAtMs = this.#warnedAtMs.get(message);
    if (warnedAtMs !== undefined && nowMs - warnedAtMs < WARNING_INTERVAL_MS) return;
    this.#warnedAtMs.set(message, nowMs);
    this.log.warn(message, fields);
  }
}
