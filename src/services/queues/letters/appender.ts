/**
 * Appends dead entries to the stream of dead letters.
 *
 * Each is appended exactly once. The entries of a batch are stored with its number first, and that number is the epoch of the queue as
 * an idempotent producer. A new epoch starts at sequence 0, so it does not matter whether the stream has seen the earlier ones.
 */

import { BATCH_PAYLOADS_MAX } from "../../../domain/limits.ts";
import type { NewRecord, StoredRecord } from "../../../engine/records/record.ts";
import { isDiskFull } from "../../../io/disk/disk-space.ts";
import { settlesWithin, sleep } from "../../../lib/clock.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import { toRejection } from "../../../wire/error-table.ts";
import { streamsOf } from "../../cluster/units.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import { endEntry, retireDeadEntries } from "../endings/endings.ts";
import { toDeadLetter } from "../message-format.ts";
import { causeOfMissing, messageOfEntry, noteOrigin, type QueueContext } from "../messages/context.ts";
import type { Found } from "../messages/records.ts";
import { learnResults } from "../messages/stored-result.ts";
import type { Entry } from "../state/entries.ts";
import { checkDeadLetterQueue } from "./dead-letter-queue.ts";
import type { SenderMark } from "./sender-mark.ts";

const BATCH_BYTES = MIB;
const RETRY_MS = 2000;
/** How long a description or an empty receive waits for the dead entries to be appended. */
const CATCH_UP_MS = 2000;
/** How long other requests wait for each batch. */
const BATCH_WAIT_MS = 10_000;

export function deadLetterProducerId(queueId: number): string {
  return `pico-queue-${queueId}`;
}

export class LetterAppender {
  /** Why the last append failed, or null if it did not. */
  failure: string | null = null;
  #appending: Promise<void> | null = null;
  /** Resolves when the next attempt to append a batch has ended. */
  #attempt = Promise.withResolvers<void>();
  /** The entries of the latest batch. Null until they have been looked for among those that were stored. */
  #batch: readonly Entry[] | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly mark: SenderMark,
  ) {}

  get #name(): string {
    return this.context.state.config.settings.deadLetters;
  }

  /** Starts to append the dead entries, unless that is in progress. */
  start(): void {
    const { state, ended, inBackground } = this.context;
    if (this.#appending !== null || state.entries.dead.size === 0 || ended.aborted) return;
    this.#appending = this.#appendAll().finally(() => {
      this.#appending = null;
    });
    inBackground(this.#appending.then(() => this.start()));
  }

  async catchUp(): Promise<void> {
    this.start();
    if (this.#appending !== null && this.failure === null) await settlesWithin(this.context.clock, this.#appending, CATCH_UP_MS);
  }

  /** Waits for the entries that are dead now, for as long as batches are being appended. Returns how many of them are left. */
  async flush(): Promise<number> {
    const { clock, state, ended } = this.context;
    const pending = [...state.entries.dead];
    const isDead = (entry: Entry) => entry.state === "dead";
    this.start();
    while (this.failure === null && !ended.aborted && pending.findLast(isDead) !== undefined) {
      if (!(await settlesWithin(clock, this.#attempt.promise, BATCH_WAIT_MS))) break;
    }
    return pending.filter(isDead).length;
  }

  async #appendAll(): Promise<void> {
    const { clock, state, ended } = this.context;
    while (state.entries.dead.size > 0 && !ended.aborted) {
      try {
        await this.#appendBatch();
        this.failure = null;
      } catch (error) {
        if (!isPicoError(error)) throw error;
        // The remedy for a full disk is to trim the largest streams, and the source is often one of them.
        const warning = isDiskFull(error) ? `, and deleting or trimming ${state.config.settings.source} would lose them` : "";
        this.failure = `dead letters cannot be appended to ${this.#name}${warning}: ${toRejection(error).message}`;
      }
      this.#attempt.resolve();
      this.#attempt = Promise.withResolvers();
      if (this.failure !== null) await sleep(clock, RETRY_MS, ended);
    }
    this.failure = null;
  }

  async #appendBatch(): Promise<void> {
    const { state, view, ledger, cluster, queueId, store } = this.context;
    const { source } = state.config.settings;
    checkDeadLetterQueue(this.context);
    const batch = await this.#nextBatch();
    const epoch = state.totals.lastBatch;
    const name = this.#name;
    await store();
    if (batch.size === 0) return;
    const letters = Array.from(batch, ([entry, record]) => this.#letterOf(entry, record));
    // It may have been deleted during the write.
    checkDeadLetterQueue(this.context);
    try {
      const producer = { id: deadLetterProducerId(queueId), epoch, partitionCount: state.totals.batchPartitionCount };
      await cluster.appendCopies(name, source, letters, producer, { isSettlement: true });
    } catch (error) {
      // After a restore, the stream may know a higher number. A coordinator that has been replaced cannot store the next one.
      if (isPicoError(error, "fenced")) for (const entry of batch.keys()) state.entries.assignBatch(entry, 0);
      throw error;
    }
    retireDeadEntries(state, batch.keys());
    ledger.noteAppended(streamsOf(view, name)[0]?.streamId ?? null, letters.length, name === this.#name);
    this.mark.setInBackground();
    await store();
  }

  #letterOf(entry: Entry, record: StoredRecord): NewRecord {
    const { state, queue, queueId } = this.context;
    const origin = { queue, queueId, source: state.config.settings.source };
    const letter = toDeadLetter(origin, messageOfEntry(this.context, entry, record), entry.attempts, entry.error ?? "");
    return record.isReference === true ? { ...letter, isReference: record.isReference } : letter;
  }

  /** Returns the batch that was begun earlier, or else begins one. */
  async #nextBatch(): Promise<Map<Entry, StoredRecord>> {
    const { state, cluster, nowMs } = this.context;
    const { dead } = state.entries;
    const batch = new Map<Entry, StoredRecord>();
    const begun = (this.#batch ?? [...dead]).filter((entry) => entry.state === "dead" && entry.batchNumber !== 0);
    if (begun.length > 0) {
      for (const [entry, record] of await this.#load(begun, Number.POSITIVE_INFINITY)) {
        if (record instanceof PicoError) throw record;
        batch.set(entry, record);
      }
      return batch;
    }
    const candidates = await this.#load(Array.from(dead.values().take(BATCH_PAYLOADS_MAX)), BATCH_BYTES);
    // The time is part of it, so that a number is not used again after a restore.
    const number = Math.max(state.totals.lastBatch + 1, nowMs());
    let sizeBytes = 0;
    let failure: PicoError | null = null;
    for (const [entry, record] of candidates) {
      if (record instanceof PicoError) failure = record;
      else if (sizeBytes < BATCH_BYTES && entry.state === "dead") {
        sizeBytes += sizeOf(record);
        batch.set(entry, record);
        state.entries.assignBatch(entry, number);
      }
    }
    if (batch.size === 0 && failure !== null) throw failure;
    if (batch.size === 0) return batch;
    const batchPartitionCount = cluster.partitionCountOf(this.#name);
    state.setTotals({ lastBatch: number, ...(state.canStoreVersion3 && { batchPartitionCount }) });
    this.#batch = [...batch.keys()];
    return batch;
  }

  /**
   * Reads the entries' records, and ends the entries that get no letter: those whose result is stored, and those whose record is gone. It
   * keeps the order of the others, because a redrive delivers the dead letters of a key in the order in which they are stored.
   */
  async #load(entries: readonly Entry[], bytesMax: number): Promise<Map<Entry, Exclude<Found, "missing">>> {
    const { context } = this;
    const found = await context.records.load(entries, bytesMax);
    const firstUnread = entries.findIndex((entry) => !found.has(entry));
    const read = firstUnread < 0 ? entries : entries.slice(0, firstUnread);
    for (const [entry, record] of found) {
      if (record !== "missing" && !(record instanceof PicoError)) noteOrigin(context, entry, record);
    }
    // A batch that has begun may be stored already, so it is too late for its results.
    const mayHaveResult = (entry: Entry) => entry.batchNumber === 0;
    await learnResults(context, read.filter(mayHaveResult));
    const kept = new Map<Entry, Exclude<Found, "missing">>();
    for (const entry of read) {
      const record = found.get(entry);
      if (entry.state !== "dead" || record === undefined) continue;
      if (entry.result === "stored" && mayHaveResult(entry)) endEntry(context.state, entry, "succeeded", context.nowMs());
      else if (record === "missing") endEntry(context.state, entry, causeOfMissing(context, entry), context.nowMs());
      else kept.set(entry, record);
    }
    return kept;
  }
}
