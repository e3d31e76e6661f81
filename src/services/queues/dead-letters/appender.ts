/**
 * Appends dead letters to their stream, each exactly once (`core/batch-appender.ts` explains how). A dead letter is a copy of a job's
 * record, with headers that say where the job came from and why it failed. A job that has failed permanently keeps its entry, in the
 * state `dead`, until its dead letter is stored.
 *
 * The dead letters are appended in batches. A batch's number is its producer epoch, and each dead entry stores the number of its batch
 * (`batchNumber`), or 0 until it is in one. So a new coordinator can repeat exactly the batch that the previous one had begun.
 */

import { BATCH_PAYLOADS_MAX, RECORD_HEADERS_MAX } from "../../../domain/limits.ts";
import type { NewRecord, StoredRecord } from "../../../engine/records/record.ts";
import { isDiskFull } from "../../../io/disk/disk-space.ts";
import { settlesWithin } from "../../../lib/clock.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { MIB } from "../../../lib/units.ts";
import { toRejection } from "../../../wire/error-table.ts";
import type { Producer } from "../../cluster/cluster-streams.ts";
import { streamsOf } from "../../cluster/units.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import { BatchAppender, type BatchStamp } from "../core/batch-appender.ts";
import { causeOfMissing, noteOrigin, type QueueContext, sentJobOfEntry } from "../core/context.ts";
import { releaseIdWithoutRow } from "../core/endings/ended-ids.ts";
import { jobOfRecord } from "../core/endings/ending-job.ts";
import { endEntry, retireDeadEntries } from "../core/endings/endings.ts";
import type { Reservation } from "../core/record-budget.ts";
import type { Found } from "../core/records.ts";
import { learnResults } from "../core/stored-result.ts";
import { sentIdBytesOf, toDeadLetter } from "../definitions/record-headers.ts";
import type { Entry } from "../state/entries/entry.ts";
import { checkDeadLetterQueue } from "./dead-letter-queue.ts";
import type { DeadLetterStreamOptions } from "./stream-options.ts";

const BATCH_BYTES = MIB;
/** How long a request for the queue's info, or an empty receive, waits for the dead entries to be appended. */
const CATCH_UP_MS = 2000;
/** How long `flush` waits for each batch. */
const BATCH_WAIT_MS = 10_000;

export function deadLetterProducerId(queueId: number): string {
  return `pico-queue-${queueId}`;
}

interface LetterBatch extends BatchStamp {
  /** The setting `deadLetters` at the start of this attempt. It may change during the append. */
  readonly target: string;
  readonly records: ReadonlyMap<Entry, StoredRecord>;
  /** For the entries that may have taken messages, the number of those. */
  readonly takenCounts: ReadonlyMap<Entry, number>;
}

export class DeadLetterAppender extends BatchAppender<LetterBatch> {
  /**
   * The entries of the last batch that this coordinator has begun. While it is null, any dead entry may be in a batch of the previous
   * coordinator.
   */
  #batch: readonly Entry[] | null = null;
  #hasLoggedDroppedHeaders = false;
  #countMessages: (entry: Entry) => Promise<number> = async () => 0;

  constructor(
    context: QueueContext,
    private readonly streamOptions: DeadLetterStreamOptions,
    private readonly log: Logger,
  ) {
    super(context, deadLetterProducerId(context.queueId));
  }

  /** Sets what counts the messages that a dead job has taken. */
  countMessagesWith(count: (entry: Entry) => Promise<number>): void {
    this.#countMessages = count;
  }

  /**
   * Waits up to `CATCH_UP_MS` for the dead letters of all dead entries to be stored, unless appends are failing. Use it where a quick
   * response matters more than a complete one.
   */
  async catchUp(): Promise<void> {
    this.start();
    if (this.appending !== null && this.failure === null) await settlesWithin(this.context.clock, this.appending, CATCH_UP_MS);
  }

  /**
   * Waits for the dead letters of the entries that are dead now, and returns how many are still not stored. It gives up if an append fails,
   * or if one batch takes longer than `BATCH_WAIT_MS`.
   */
  async flush(): Promise<number> {
    const { clock, state, ended } = this.context;
    const pending = [...state.entries.dead];
    const isDead = (entry: Entry) => entry.state === "dead";
    this.start();
    while (this.failure === null && !ended.aborted && pending.findLast(isDead) !== undefined) {
      if (!(await settlesWithin(clock, this.attempt, BATCH_WAIT_MS))) break;
    }
    return pending.filter(isDead).length;
  }

  protected get isDue(): boolean {
    return this.context.state.entries.dead.size > 0;
  }

  protected async nextBatch(resources: DisposableStack): Promise<LetterBatch | null> {
    const { state, ledger } = this.context;
    checkDeadLetterQueue(this.context);
    this.streamOptions.setInBackground();
    const reservation = resources.use(await this.context.records.reserve(state.entries.dead.size, BATCH_BYTES));
    // A dead entry with a batch number is in a batch that was begun and not finished. That batch must be repeated before a new one begins.
    const unfinished = (this.#batch ?? [...state.entries.dead]).filter((entry) => entry.state === "dead" && entry.batchNumber !== 0);
    const records = await (unfinished.length > 0 ? this.#resumeBatch(unfinished, reservation) : this.#beginBatch(reservation));
    if (records.size === 0) return null;
    const { lastBatch: epoch, batchPartitionCount: partitionCount } = state.totals;
    const target = ledger.streamName;
    const takenCounts = new Map<Entry, number>();
    for (const entry of records.keys()) if (entry.keyHash !== 0) takenCounts.set(entry, await this.#countMessages(entry));
    return { epoch, partitionCount, target, records, takenCounts };
  }

  protected async append({ target, records, takenCounts }: LetterBatch, producer: Producer): Promise<void> {
    const { state, cluster } = this.context;
    const letters = Array.from(records, ([entry, record]) => this.#letterOf(entry, record, takenCounts.get(entry) ?? 0));
    // The dead-letter queue may have been deleted while the batch was being stored.
    checkDeadLetterQueue(this.context);
    try {
      await cluster.appendCopies(target, state.config.settings.source, letters, producer, { isSettlement: true });
    } catch (error) {
      // `fenced` means that the stream has seen a higher batch number, so it will never accept this batch. Take the entries out of it, so
      // that they go into a new one. There are two causes:
      // - A restore has set the queue's numbers back. A batch with a higher number then succeeds.
      // - Another coordinator has replaced this one. This one then cannot store a new batch, so it appends nothing twice.
      if (isPicoError(error, "fenced")) for (const entry of records.keys()) state.entries.assignBatch(entry, 0);
      throw error;
    }
  }

  protected remove({ target, records }: LetterBatch): void {
    const { state, view, ledger } = this.context;
    for (const [entry, record] of records) {
      if (state.unfinishedIds.has(entry) || sentIdBytesOf(record) === null) continue;
      const job = jobOfRecord(this.context.queue, sentJobOfEntry(this.context, entry, record), entry, entry.attempts);
      releaseIdWithoutRow(state, job, this.context.nowMs());
    }
    retireDeadEntries(state, records.keys(), this.context.nowMs());
    ledger.noteAppended(streamsOf(view, target)[0]?.streamId ?? null, records.size, target === ledger.streamName);
    this.streamOptions.setInBackground();
  }

  protected describeFailure(error: PicoError): string {
    // An operator may free a full disk by trimming the source. Warn against that, since it has the only copy of these jobs.
    const warning = isDiskFull(error) ? `, and deleting or trimming ${this.context.state.config.settings.source} would lose them` : "";
    return `dead letters cannot be appended to ${this.context.ledger.streamName}${warning}: ${toRejection(error).message}`;
  }

  #letterOf(entry: Entry, record: StoredRecord, takenCount: number): NewRecord {
    const { state, queue, queueId } = this.context;
    const origin = { queue, queueId, source: state.config.settings.source };
    const death = { error: entry.error ?? "", failedStep: state.details.of(entry)?.failedStep, takenCount };
    const letter = toDeadLetter(origin, sentJobOfEntry(this.context, entry, record), entry.attempts, death);
    if (letter.headers.length === RECORD_HEADERS_MAX) this.#logDroppedHeaders(record, letter);
    return record.isReference === true ? { ...letter, isReference: record.isReference } : letter;
  }

  #logDroppedHeaders(job: StoredRecord, letter: NewRecord): void {
    const countUserHeaders = ({ headers }: NewRecord): number => headers.filter(({ name }) => !name.startsWith("pico-")).length;
    const count = countUserHeaders(job) - countUserHeaders(letter);
    if (count === 0 || this.#hasLoggedDroppedHeaders) return;
    this.#hasLoggedDroppedHeaders = true;
    const fields = { queue: this.context.queue, seq: job.offset, count };
    this.log.warn("a dead letter has no room for the last headers of its job; send jobs with fewer headers", fields);
  }

  /** Reads the records of a batch that was begun earlier. A repeat must have all of them, so there is no limit of bytes. */
  async #resumeBatch(unfinished: readonly Entry[], reservation: Reservation): Promise<Map<Entry, StoredRecord>> {
    const batch = new Map<Entry, StoredRecord>();
    for (const [entry, record] of await this.#load(unfinished, Number.POSITIVE_INFINITY, reservation)) {
      if (record instanceof PicoError) throw record;
      batch.set(entry, record);
    }
    return batch;
  }

  /** Puts the oldest dead entries into a new batch, and returns their records. It throws only if no record can be read. */
  async #beginBatch(reservation: Reservation): Promise<Map<Entry, StoredRecord>> {
    const { state, ledger } = this.context;
    const { dead } = state.entries;
    const batch = new Map<Entry, StoredRecord>();
    const candidates = await this.#load(Array.from(dead.values().take(BATCH_PAYLOADS_MAX)), BATCH_BYTES, reservation);
    const { epoch, partitionCount } = this.newStamp(state.totals.lastBatch, ledger.streamName);
    let sizeBytes = 0;
    let failure: PicoError | null = null;
    for (const [entry, record] of candidates) {
      if (record instanceof PicoError) failure = record;
      else if (sizeBytes < BATCH_BYTES && entry.state === "dead") {
        sizeBytes += sizeOf(record);
        batch.set(entry, record);
        state.entries.assignBatch(entry, epoch);
      }
    }
    if (batch.size === 0 && failure !== null) throw failure;
    if (batch.size === 0) return batch;
    state.setTotals({ lastBatch: epoch, batchPartitionCount: partitionCount });
    this.#batch = [...batch.keys()];
    return batch;
  }

  /**
   * Reads the entries' records, and ends the entries that get no dead letter: those whose result is stored, and those whose record is
   * gone. It keeps the order of the others, because a redrive delivers the dead letters of a key in the order in which they are
   * stored.
   */
  async #load(entries: readonly Entry[], bytesMax: number, reservation: Reservation): Promise<Map<Entry, Exclude<Found, "missing">>> {
    const { context } = this;
    const found = await context.records.load(entries, bytesMax, reservation);
    // The load stops at `bytesMax`. Use only the entries before the first that it has left out, so that none overtakes another.
    const firstUnread = entries.findIndex((entry) => !found.has(entry));
    const read = firstUnread < 0 ? entries : entries.slice(0, firstUnread);
    for (const [entry, record] of found) {
      if (record !== "missing" && !(record instanceof PicoError)) noteOrigin(context, entry, record);
    }
    // A job whose result is stored succeeds instead of getting a dead letter. Once its entry is in a batch, it is too late for that,
    // because the dead letter may have been appended already.
    const isInNoBatch = (entry: Entry) => entry.batchNumber === 0;
    await learnResults(context, read.filter(isInNoBatch));
    const kept = new Map<Entry, Exclude<Found, "missing">>();
    for (const entry of read) {
      const record = found.get(entry);
      if (entry.state !== "dead" || record === undefined) continue;
      if (entry.result === "stored" && isInNoBatch(entry)) endEntry(context.state, entry, "succeeded", context.nowMs());
      else if (record === "missing") endEntry(context.state, entry, causeOfMissing(context, entry), context.nowMs());
      else kept.set(entry, record);
    }
    return kept;
  }
}
