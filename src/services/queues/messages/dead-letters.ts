/**
 * Moves dead entries to the stream of dead letters, lists them there, and brings them back.
 *
 * Each is appended exactly once. The entries of a batch are stored with its number first, and that number is the epoch of the queue as
 * an idempotent producer. A new epoch starts at sequence 0, so it does not matter whether the stream has seen the earlier ones.
 *
 * A redrive appends nothing to the source, which other readers may share. The queue instead takes the dead letters as it takes the
 * source's records, up to the tail at the time of the redrive. The exception is a dead-letter queue, which may trim or delete that stream:
 * its letters are copied to the source and then discarded there, so an interruption loses none.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { isDiskFull } from "../../../io/disk/disk-space.ts";
import { settlesWithin, sleep } from "../../../lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import { BATCH_PAYLOADS_MAX, MIB } from "../../../lib/limits.ts";
import { toRejection } from "../../../wire/error-table.ts";
import type { QueueSettings } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import { fromDeadLetter, isDeadLetterOf, originOf, toDeadLetter, toRedriven, wantsOutput } from "../message-format.ts";
import type { DeadLetter, DeadLetterPage } from "../queue-service.ts";
import type { Entry } from "../state/entries.ts";
import { messageOfEntry, type OtherQueues, parsePageCursor, type QueueContext, removeMissing } from "./context.ts";
import { checkDeadLetterQueue, type DeadLetterQueue, findDeadLetterQueue } from "./dead-letter-queue.ts";
import { freeIds, idsOf, type SentId } from "./freed-ids.ts";
import { noteMovedLetter } from "./moved-jobs.ts";
import { noteDeadLetters } from "./owned-streams.ts";
import type { Found } from "./records.ts";
import { hasStoredResult, mayHaveResult, succeedWithResult } from "./stored-result.ts";
import { firstLetterOffset, noteTakenLetters } from "./taken-letters.ts";

const BATCH_BYTES = MIB;
const RETRY_MS = 2000;
/** How long a description or an empty receive waits for the dead entries to be appended. */
const CATCH_UP_MS = 2000;
/** How long other requests wait for each batch. */
const BATCH_WAIT_MS = 10_000;
const MOVE_RECORDS = 2000;
const PAGE_BYTES = 4 * MIB;
/** The reads for one page of the list. The page may be empty if they find only the dead letters of other queues. */
const PAGE_READS_MAX = 64;
/** A letter's time may come from another node than that of its job. */
const CLOCK_MARGIN_MS = 1000;

export function deadLetterProducerId(queueId: number): string {
  return `pico-queue-${queueId}`;
}

type Action = "redrive" | "purge";

interface Letters {
  readonly letters: readonly StoredRecord[];
  /** The offsets of those that were left out because a worker of the dead-letter queue has them, or has settled them. */
  readonly leased: readonly number[];
  readonly settled: readonly number[];
  readonly next: number;
}

function idsOfLetters(context: QueueContext, letters: readonly StoredRecord[]): SentId[] {
  const records = letters.map((letter) => fromDeadLetter(letter).record);
  return idsOf(context, records);
}

export class DeadLetters {
  /** Why the last append failed, or null if it did not. */
  failure: string | null = null;
  #moving: Promise<void> | null = null;
  /** Resolves when the next attempt to append a batch has ended. */
  #attempt = Promise.withResolvers<void>();
  /** Resolves when the redrive or purge in progress has ended. */
  #taking: Promise<void> | null = null;
  /** The entries of the latest batch. Null until they have been looked for among those that were stored. */
  #batch: readonly Entry[] | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly queues: OtherQueues,
  ) {}

  get isBeingTaken(): boolean {
    return this.#taking !== null;
  }

  get #name(): string {
    return this.context.state.config.settings.deadLetters;
  }

  /** Starts to append the dead entries, unless that is in progress. */
  move(): void {
    const { state, ended, inBackground } = this.context;
    if (this.#moving !== null || state.entries.dead.size === 0 || ended.aborted) return;
    this.#moving = this.#moveAll().finally(() => {
      this.#moving = null;
    });
    inBackground(this.#moving.then(() => this.move()));
  }

  async catchUp(): Promise<void> {
    this.move();
    if (this.#moving !== null && this.failure === null) await settlesWithin(this.context.clock, this.#moving, CATCH_UP_MS);
  }

  /** Waits for the entries that are dead now, for as long as batches are being appended. Returns how many of them are left. */
  async flush(): Promise<number> {
    const { clock, state, ended } = this.context;
    const pending = [...state.entries.dead];
    const isDead = (entry: Entry) => entry.state === "dead";
    this.move();
    while (this.failure === null && !ended.aborted && pending.findLast(isDead) !== undefined) {
      if (!(await settlesWithin(clock, this.#attempt.promise, BATCH_WAIT_MS))) break;
    }
    return pending.filter(isDead).length;
  }

  async #moveAll(): Promise<void> {
    const { clock, state, ended } = this.context;
    while (state.entries.dead.size > 0 && !ended.aborted) {
      try {
        await this.#moveBatch();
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

  async #moveBatch(): Promise<void> {
    const { state, queue, queueId, store } = this.context;
    const { source } = state.config.settings;
    checkDeadLetterQueue(this.context);
    const batch = await this.#nextBatch();
    const epoch = state.totals.lastBatch;
    const name = this.#name;
    await store();
    const letters = Array.from(batch).flatMap(([entry, record]) => {
      if (record instanceof PicoError) throw record;
      if (record === "missing") return [];
      const letter = toDeadLetter(
        { queue, queueId, source },
        messageOfEntry(this.context, entry, record),
        entry.attempts,
        entry.error ?? "",
      );
      return [record.isReference === true ? { ...letter, isReference: record.isReference } : letter];
    });
    // It may have been deleted during the write.
    checkDeadLetterQueue(this.context);
    try {
      const producer = { id: deadLetterProducerId(queueId), epoch, partitionCount: state.totals.batchPartitionCount };
      if (letters.length > 0) await this.context.cluster.appendCopies(name, source, letters, producer, { isSettlement: true });
    } catch (error) {
      // After a restore, the stream may know a higher number. A coordinator that has been replaced cannot store the next one.
      if (isPicoError(error, "fenced")) for (const entry of batch.keys()) state.entries.assignBatch(entry, 0);
      throw error;
    }
    for (const [entry, record] of batch) {
      if (record === "missing" && entry.state === "dead") removeMissing(this.context, entry);
      state.entries.remove(entry);
      if (record === "missing" || record instanceof PicoError || !wantsOutput(record)) continue;
      state.notices.push({ origin: originOf(messageOfEntry(this.context, entry, record)), cause: "dead" });
    }
    if (name === this.#name) state.setTotals({ dead: state.totals.dead + letters.length });
    noteDeadLetters(this.context, name, letters.length);
    await store();
  }

  /** Returns the batch that was begun earlier, or else begins one. */
  async #nextBatch(): Promise<Map<Entry, Found>> {
    const { state, nowMs } = this.context;
    const { dead } = state.entries;
    const begun = (this.#batch ?? [...dead]).filter((entry) => entry.state === "dead" && entry.dueAtMs !== 0);
    if (begun.length > 0) return this.#load(begun, Number.POSITIVE_INFINITY);
    const candidates = await this.#load(Array.from(dead.values().take(BATCH_PAYLOADS_MAX)), BATCH_BYTES);
    await Promise.all(Array.from(candidates, ([entry, record]) => this.#spareIfFinished(entry, record)));
    const batch = new Map<Entry, Found>();
    // The time is part of it, so that a number is not used again after a restore.
    const number = Math.max(state.totals.lastBatch + 1, nowMs());
    let sizeBytes = 0;
    let failure: PicoError | null = null;
    for (const [entry, record] of candidates) {
      if (record instanceof PicoError) failure = record;
      else if (sizeBytes < BATCH_BYTES && entry.state === "dead") {
        sizeBytes += record === "missing" ? 0 : sizeOf(record);
        batch.set(entry, record);
        state.entries.assignBatch(entry, number);
      }
    }
    if (batch.size === 0 && failure !== null) throw failure;
    const batchPartitionCount = this.context.cluster.partitionCountOf(this.#name);
    state.setTotals({ lastBatch: number, ...(state.canStoreVersion3 && { batchPartitionCount }) });
    this.#batch = [...batch.keys()];
    return batch;
  }

  /** Lets a dead entry succeed if its result is stored. */
  async #spareIfFinished(entry: Entry, record: Found): Promise<void> {
    const { context } = this;
    if (record === "missing" || record instanceof PicoError) return;
    const job = messageOfEntry(context, entry, record);
    if (!mayHaveResult(context, job) || !(await hasStoredResult(context, job)) || entry.state !== "dead") return;
    succeedWithResult(context, entry, record);
  }

  /** Keeps the order of the entries, because a redrive delivers the dead letters of a key in the order in which they are stored. */
  async #load(entries: readonly Entry[], bytesMax: number): Promise<Map<Entry, Found>> {
    const found = await this.context.records.load(entries, bytesMax);
    const inOrder = new Map<Entry, Found>();
    for (const entry of entries) {
      const record = found.get(entry);
      if (record === undefined) break;
      inOrder.set(entry, record);
    }
    return inOrder;
  }

  async count(): Promise<number> {
    const stored = await this.countStored();
    return stored + this.context.state.entries.dead.size;
  }

  /** The stream may have been trimmed, or consumed by another queue, so its size limits the count. */
  async countStored(): Promise<number> {
    const { state, view, cluster } = this.context;
    const tails = await cluster.tails(state.totals.dead === 0 ? [] : streamsOf(view, this.#name).map(({ streamId }) => streamId));
    const sizes = Array.from(tails, ([streamId, tail]) =>
      tail instanceof PicoError ? state.totals.dead : state.marks.countLeft(streamId, firstLetterOffset(this.context, streamId), tail),
    );
    const size = sizes.reduce((sum, each) => sum + Math.max(0, each), 0);
    return Math.min(state.totals.dead, size);
  }

  /** Counts the letters that the queue would have with these settings, because it has used their stream before. It reads that stream. */
  async countWith(settings: QueueSettings): Promise<number> {
    const { state, cluster } = this.context;
    const holder = await findDeadLetterQueue(this.context, this.queues, settings);
    const tails = await cluster.requireTails(settings.deadLetters);
    let count = 0;
    for await (const page of this.#readSince(state.config.createdAtMs, holder, tails)) count += page.letters.length + page.leased.length;
    return count;
  }

  /** Redrives or purges the dead letters, and returns their number. */
  async takeAll(action: Action): Promise<number> {
    while (this.#taking !== null) await this.#taking;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#taking = promise;
    try {
      const left = await this.flush();
      const reason = this.failure ?? `an append to ${this.#name} is taking too long`;
      const holder = await findDeadLetterQueue(this.context, this.queues);
      const count = await (holder?.allowsMoves === true ? this.#takeFromQueue(action, holder) : this.#takeFromStream(action, holder));
      if (left === 0) return count;
      await this.context.store();
      throw unavailable(`the ${action} took ${count} dead letters, and must be repeated for ${left} that are not stored yet: ${reason}`);
    } finally {
      this.#taking = null;
      resolve();
    }
  }

  async #takeFromQueue(action: Action, holder: DeadLetterQueue): Promise<number> {
    const { state, cluster, store } = this.context;
    const name = this.#name;
    const counted = state.totals.dead;
    let taken = 0;
    let left = 0;
    for (const [streamId, tail] of [...(await cluster.requireTails(name))].sort(([first], [second]) => first - second)) {
      for (let from = firstLetterOffset(this.context, streamId); from < tail; ) {
        // This ends the work of a coordinator that has been replaced, or whose queue has been deleted.
        await store();
        const { letters, leased, settled, next } = await this.#read(holder, streamId, from, Math.min(tail, from + MOVE_RECORDS));
        const step = letters.some(({ isReference }) => isReference) ? BATCH_PAYLOADS_MAX : MOVE_RECORDS;
        for (let at = 0; at < letters.length; at += step) {
          const batch = letters.slice(at, at + step);
          const copies = batch.map((letter) => toRedriven(streamId, letter));
          if (action === "redrive") await this.context.cluster.appendCopies(state.config.settings.source, name, copies, null);
          await this.queues.discard(holder.id, [streamId, batch.map(({ offset }) => offset)]);
          if (action === "redrive") for (const letter of batch) noteMovedLetter(this.context, letter);
          if (action === "purge") freeIds(this.context, idsOfLetters(this.context, batch));
        }
        const offsets = [...settled, ...letters.map(({ offset }) => offset)];
        noteTakenLetters(this.context, streamId, { from, to: leased[0] ?? next, offsets });
        taken += letters.length;
        left += leased.length;
        from = next;
      }
    }
    // The repair after a restore takes a lower count in a record with marks for the change of a single letter.
    await store();
    if (name === this.#name) state.setTotals({ dead: Math.max(0, state.totals.dead - counted) + left });
    return taken;
  }

  /** Reads one page of this queue's dead letters. */
  async #read(holder: DeadLetterQueue | null, streamId: number, from: number, to: number): Promise<Letters> {
    const { cluster, queueId } = this.context;
    const page = await cluster.readRange(streamId, from, to);
    const next = page.records.find(({ offset }) => offset >= to)?.offset ?? page.next;
    const marks = this.context.state.marks.of(streamId);
    const own = page.records.filter((record) => record.offset < to && !marks?.has(record.offset) && isDeadLetterOf(queueId, record));
    if (holder === null || own.length === 0) return { letters: own, leased: [], settled: [], next };
    const offsets = own.map(({ offset }) => offset);
    // If that queue has just been deleted, its letters are left for the next request.
    const statuses = (await this.queues.statuses(holder.id, [streamId, offsets]))?.result ?? offsets.map(() => "leased");
    const settled = offsets.filter((_, at) => statuses[at] === "settled");
    if (!holder.allowsMoves) return { letters: own.filter((_, at) => statuses[at] !== "settled"), leased: [], settled, next };
    const leased = offsets.filter((_, at) => statuses[at] === "leased");
    return { letters: own.filter((_, at) => statuses[at] === "waiting"), leased, settled, next };
  }

  /** Keeps the cursor from taking the letters that the dead-letter queue has settled. */
  async #skipSettled(holder: DeadLetterQueue, tails: ReadonlyMap<number, number>): Promise<void> {
    for (const [streamId, tail] of tails) {
      for (let from = firstLetterOffset(this.context, streamId); from < tail; ) {
        const { letters, settled, next } = await this.#read(holder, streamId, from, Math.min(tail, from + MOVE_RECORDS));
        noteTakenLetters(this.context, streamId, { from, to: letters[0]?.offset ?? next, offsets: settled });
        await this.context.store();
        from = next;
      }
    }
  }

  async #takeFromStream(action: Action, holder: DeadLetterQueue | null): Promise<number> {
    const { state, cluster } = this.context;
    const name = this.#name;
    const counted = state.totals.dead;
    const tails = await cluster.requireTails(name);
    if (holder !== null) await this.#skipSettled(holder, tails);
    const freedIds = action === "purge" ? await this.#recentIds(tails) : [];
    let size = 0;
    for (const [streamId, tail] of tails) {
      const start = firstLetterOffset(this.context, streamId);
      const { position = start, end = start } = state.cursors.get(streamId) ?? {};
      if (tail <= start || end === null) continue;
      // One cursor cannot skip the purged records and still take the earlier ones.
      if (action === "purge" && position < end) {
        throw new PicoError("conflict", "the queue is still taking the dead letters of a redrive; purge the newer ones after that");
      }
      // Letters that were trimmed before this redrive are not lost jobs.
      const firstToTake = position < end ? position : start;
      size += state.marks.countLeft(streamId, start, tail);
      state.moveCursor(streamId, action === "purge" ? tail : firstToTake, tail);
    }
    if (name === this.#name) state.setTotals({ dead: Math.max(0, state.totals.dead - counted) });
    freeIds(this.context, freedIds);
    return Math.min(counted, size);
  }

  /** Returns the ids of the letters below `tails` that could still make a new job a duplicate. */
  async #recentIds(tails: ReadonlyMap<number, number>): Promise<SentId[]> {
    const { state, nowMs } = this.context;
    if (state.ids.size === 0) return [];
    const sinceMs = nowMs() - state.config.settings.deduplicationMs;
    const ids: SentId[] = [];
    for await (const { letters } of this.#readSince(sinceMs, null, tails)) ids.push(...idsOfLetters(this.context, letters));
    return ids;
  }

  /** Reads the letters below `tails`, and skips those from well before `sinceMs`. */
  async *#readSince(sinceMs: number, holder: DeadLetterQueue | null, tails: ReadonlyMap<number, number>): AsyncGenerator<Letters> {
    const { cluster, clock } = this.context;
    const firstRecent = await cluster.knownTails([...tails.keys()], { sinceMs: Math.max(0, sinceMs - CLOCK_MARGIN_MS) });
    for (const [streamId, tail] of tails) {
      for (let from = Math.max(firstLetterOffset(this.context, streamId), firstRecent.get(streamId) ?? 0); from < tail; ) {
        const page = await this.#read(holder, streamId, from, Math.min(tail, from + MOVE_RECORDS));
        yield page;
        from = page.next;
        // Reads from the cache never wait for I/O, so the loop would block other requests.
        if (from < tail) await new Promise<void>((resolve) => clock.soon(resolve));
      }
    }
  }

  async list(cursor: string | null, limit: number): Promise<DeadLetterPage> {
    const { cluster } = this.context;
    const hadStream = cluster.exists(this.#name);
    try {
      return await this.#readPage(cursor, limit);
    } catch (error) {
      // A delete of the queue removes this stream first, and may do so between two of the reads.
      if (hadStream && isPicoError(error, "unavailable") && !cluster.exists(this.#name)) return { messages: [], next: null };
      throw error;
    }
  }

  async #readPage(cursor: string | null, limit: number): Promise<DeadLetterPage> {
    const { cluster } = this.context;
    const [firstId, firstOffset] = parsePageCursor(cursor);
    await this.flush();
    const holder = await findDeadLetterQueue(this.context, this.queues);
    const messages: DeadLetter[] = [];
    let sizeBytes = 0;
    let readCount = 0;
    for (const [streamId, tail] of [...(await cluster.requireTails(this.#name))].sort(([left], [right]) => left - right)) {
      let from = streamId < firstId ? tail : Math.max(firstLetterOffset(this.context, streamId), streamId === firstId ? firstOffset : 0);
      while (from < tail) {
        if (messages.length >= limit || sizeBytes >= PAGE_BYTES || ++readCount > PAGE_READS_MAX)
          return { messages, next: `${streamId}-${from}` };
        const page = await this.#read(holder, streamId, from, Math.min(tail, from + limit - messages.length));
        for (const record of page.letters) {
          messages.push(fromDeadLetter(record));
          sizeBytes += sizeOf(record);
        }
        from = page.next;
      }
    }
    return { messages, next: null };
  }
}
