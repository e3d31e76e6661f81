/**
 * Lists, counts and looks up a queue's dead letters.
 *
 * Not every record in the stream of dead letters is one. Other queues may share the stream, this queue may have redriven or purged the
 * record (which its `DeadLetterLedger` knows), or a dead-letter queue may have finished it. This class checks all three, so that the
 * count, the list, a lookup, a redrive and a purge all mean the same dead letters. (A dead-letter queue is another queue that reads the
 * stream as its source.)
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { settlesWithin } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { QUEUE_LOOKAHEAD } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import { invalidPageCursor, type OtherQueues, type QueueContext } from "../core/context.ts";
import type { DeadLetter, DeadLetterOrder, DeadLetterPage } from "../definitions/queue-service.ts";
import { fromDeadLetter, isDeadLetterOf } from "../definitions/record-headers.ts";
import type { Position } from "../state/entries/entry.ts";
import { type DeadLetterQueue, findDeadLetterQueue } from "./dead-letter-queue.ts";
import { DeadLetterIndex } from "./lookup-index.ts";
import { isNewestFirstCursor, listNewestFirst, PAGE_BYTES, PAGE_READS_MAX } from "./newest-first.ts";

export const PAGE_RECORDS = 2000;
/** A dead letter and its job may get their timestamps from different nodes, so a search by the job's time starts this much earlier. */
const CLOCK_MARGIN_MS = 1000;
/** How long a request for the queue's info waits for the exact count, before it uses an estimate. */
const COUNT_WAIT_MS = 2000;

/**
 * What has become of a dead letter that this queue has neither redriven nor dropped:
 *
 * - `listed`: the queue shows it, and can redrive or purge it.
 * - `leased`: a worker of the dead-letter queue has it. It counts as listed, so that this worker can retry or cancel its job.
 * - `unknown`: the dead-letter queue has just been deleted, and cannot say whether it has finished it. The current request leaves it
 *   alone.
 * - `finished`: the dead-letter queue has settled it.
 * - `hidden`: it is in a stream that the queue no longer uses.
 */
export type DeadLetterStatus = "listed" | "leased" | "unknown" | "finished" | "hidden";

export function isListed(status: DeadLetterStatus | undefined): boolean {
  return status === "listed" || status === "leased";
}

/** The dead letters in one page of a stream, from the offset `from` up to `next`. */
export interface StreamPage {
  readonly streamId: number;
  readonly from: number;
  readonly next: number;
  readonly listed: readonly StoredRecord[];
  /** The offsets of the dead letters with the statuses `unknown` and `finished`. */
  readonly unknown: readonly number[];
  readonly finished: readonly number[];
}

/** The tail of each stream, by stream id. */
export type Tails = ReadonlyMap<number, number>;

/** The offsets of one stream that have been passed to `statusOf` at the same moment. */
interface SharedStatuses {
  readonly offsets: number[];
  readonly statuses: Promise<DeadLetterStatus[]>;
}

export class DeadLetterReader {
  readonly index: DeadLetterIndex;
  /** The search for the dead-letter queue that has not begun yet. */
  #nextSearch: Promise<DeadLetterQueue | null> | null = null;
  /** By stream id, the requests for statuses that have not begun yet. */
  readonly #nextStatuses = new Map<number, SharedStatuses>();

  constructor(
    private readonly context: QueueContext,
    private readonly queues: OtherQueues,
  ) {
    this.index = new DeadLetterIndex(context);
  }

  /** Calls that are made together share one search, which begins after all of them. */
  findDeadLetterQueue(): Promise<DeadLetterQueue | null> {
    this.#nextSearch ??= Promise.resolve().then(() => {
      this.#nextSearch = null;
      return findDeadLetterQueue(this.context, this.queues);
    });
    return this.#nextSearch;
  }

  /**
   * Returns the status of one dead letter. The queue must not have redriven or dropped it, so `ledger.has` must be true. Calls that are
   * made together share one request to the dead-letter queue.
   */
  async statusOf({ streamId, offset }: Position): Promise<DeadLetterStatus> {
    if (!streamsOf(this.context.view, this.context.ledger.streamName).some((stream) => stream.streamId === streamId)) return "hidden";
    const { offsets, statuses } = this.#nextStatuses.get(streamId) ?? this.#startSharedStatuses(streamId);
    const at = offsets.length;
    offsets.push(offset);
    return (await statuses)[at] ?? "listed";
  }

  #startSharedStatuses(streamId: number): SharedStatuses {
    const offsets: number[] = [];
    const statuses = Promise.resolve().then(async () => {
      this.#nextStatuses.delete(streamId);
      return this.#statusesOf(await this.findDeadLetterQueue(), streamId, offsets);
    });
    const shared = { offsets, statuses };
    this.#nextStatuses.set(streamId, shared);
    return shared;
  }

  async #statusesOf(deadLetterQueue: DeadLetterQueue | null, streamId: number, offsets: number[]): Promise<DeadLetterStatus[]> {
    if (deadLetterQueue === null || offsets.length === 0) return offsets.map(() => "listed");
    const statuses = (await this.queues.statuses(deadLetterQueue.id, [streamId, offsets]))?.result;
    // The dead-letter queue has just been deleted. If a redrive would move the jobs, leave them alone, since that queue may have finished
    // them. Otherwise treat them as if there were no dead-letter queue.
    if (statuses === undefined) return offsets.map(() => (deadLetterQueue.allowsMoves ? "unknown" : "listed"));
    return statuses.map((status) => {
      if (status === "settled") return "finished";
      return status === "leased" ? "leased" : "listed";
    });
  }

  /** Reads the dead letters below `tails`. With `sinceMs`, it skips those from well before that time. */
  async *pages(deadLetterQueue: DeadLetterQueue | null, tails: Tails, sinceMs: number | null = null): AsyncGenerator<StreamPage> {
    const { cluster, clock, ledger } = this.context;
    const streamIds = [...tails.keys()].sort((left, right) => left - right);
    const firstRecent = sinceMs === null ? null : await cluster.knownTails(streamIds, { sinceMs: Math.max(0, sinceMs - CLOCK_MARGIN_MS) });
    for (const streamId of streamIds) {
      const tail = tails.get(streamId) ?? 0;
      for (let from = Math.max(ledger.firstOffset(streamId), firstRecent?.get(streamId) ?? 0); from < tail; ) {
        const page = await this.#read(deadLetterQueue, streamId, from, Math.min(tail, from + PAGE_RECORDS));
        yield page;
        from = page.next;
        // Reads from the cache never wait for I/O, so the loop would block other requests.
        if (from < tail) await new Promise<void>((resolve) => clock.soon(resolve));
      }
    }
  }

  async #read(deadLetterQueue: DeadLetterQueue | null, streamId: number, from: number, to: number): Promise<StreamPage> {
    const { ledger, queueId } = this.context;
    const page = await this.context.records.readRange(streamId, from, to);
    const next = page.records.find(({ offset }) => offset >= to)?.offset ?? page.next;
    const own = page.records.filter(
      (record) => record.offset < to && ledger.has(streamId, record.offset) && isDeadLetterOf(queueId, record),
    );
    const offsets = own.map(({ offset }) => offset);
    const statuses = await this.#statusesOf(deadLetterQueue, streamId, offsets);
    return {
      streamId,
      from,
      next,
      listed: own.filter((_, at) => isListed(statuses[at])),
      unknown: offsets.filter((_, at) => statuses[at] === "unknown"),
      finished: offsets.filter((_, at) => statuses[at] === "finished"),
    };
  }

  async list(cursor: string | null, limit: number, order: DeadLetterOrder = "oldest"): Promise<DeadLetterPage> {
    const { cluster, ledger } = this.context;
    const hadStream = cluster.exists(ledger.streamName);
    const isNewestFirst = cursor === null ? order === "newest" : isNewestFirstCursor(cursor);
    try {
      return await (isNewestFirst ? this.#listNewestFirst(cursor, limit) : this.#listPage(cursor, limit));
    } catch (error) {
      // A delete of the queue removes this stream first, and may do so between two of the reads.
      if (hadStream && isPicoError(error, "unavailable") && !cluster.exists(ledger.streamName)) return { messages: [], next: null };
      throw error;
    }
  }

  async #listNewestFirst(cursor: string | null, limit: number): Promise<DeadLetterPage> {
    const { cluster, ledger } = this.context;
    const deadLetterQueue = await this.findDeadLetterQueue();
    const tails = await cluster.requireTails(ledger.streamName);
    return listNewestFirst({ ledger, tails, read: (...range) => this.#read(deadLetterQueue, ...range) }, cursor, limit);
  }

  /**
   * Lists one page, oldest first. The page cursor keeps the tail that its stream had when the list reached it, and the list stops there.
   * Otherwise a loop that retries each dead letter would never end, if the jobs die again.
   */
  async #listPage(cursor: string | null, limit: number): Promise<DeadLetterPage> {
    const { cluster, ledger } = this.context;
    const { resumeStreamId, resumeOffset, resumeEnd } = parseListCursor(cursor);
    const deadLetterQueue = await this.findDeadLetterQueue();
    const messages: DeadLetter[] = [];
    let sizeBytes = 0;
    let readCount = 0;
    for (const [streamId, currentTail] of [...(await cluster.requireTails(ledger.streamName))].sort(([left], [right]) => left - right)) {
      const tail = streamId === resumeStreamId ? Math.min(currentTail, resumeEnd) : currentTail;
      // Earlier pages have covered the streams before the cursor's stream, so nothing is read from those.
      let from = streamId < resumeStreamId ? tail : Math.max(ledger.firstOffset(streamId), streamId === resumeStreamId ? resumeOffset : 0);
      while (from < tail) {
        if (messages.length >= limit || sizeBytes >= PAGE_BYTES || ++readCount > PAGE_READS_MAX) {
          return { messages, next: `${streamId}-${from}-${tail}` };
        }
        const page = await this.#read(deadLetterQueue, streamId, from, Math.min(tail, from + limit - messages.length));
        for (const record of page.listed) {
          messages.push(fromDeadLetter(record));
          sizeBytes += sizeOf(record);
        }
        from = page.next;
      }
    }
    return { messages, next: null };
  }

  /**
   * Counts the dead letters that the list shows. If a stream or the dead-letter queue does not respond in time, the count may be too high.
   *
   * There are three ways to count. `#estimate` uses only the ledger, and reads nothing. `#countListed` also checks whose the records are,
   * and asks the dead-letter queue. `#countInTime` tries the second way, and falls back on the first.
   */
  async count(): Promise<number> {
    const { cluster, view, ledger } = this.context;
    if (ledger.count === 0) return 0;
    const streamIds = streamsOf(view, ledger.streamName).map(({ streamId }) => streamId);
    const tails = await cluster.knownTails(streamIds);
    return tails.size < streamIds.length ? ledger.count : this.#countInTime(tails);
  }

  /** Counts the dead letters below `tails`, for a queue without a dead-letter queue. Jobs may go on dying meanwhile. */
  async countBelow(tails: Tails): Promise<number> {
    const { state, view, ledger } = this.context;
    // The stream may already have a batch that the ledger will count only once its append is confirmed.
    const appendingCount = [...state.entries.dead].filter(({ batchNumber }) => batchNumber !== 0).length;
    const appendedCount = ledger.appendedTo(streamsOf(view, ledger.streamName)[0]?.streamId ?? 0);
    // The stream is shared with other writers if it has had more records than this queue has appended.
    const isShared = tails.values().reduce((sum, tail) => sum + tail, 0) > appendedCount + appendingCount;
    if (!isShared) return this.#estimate(tails, ledger.count + appendingCount);
    return ledger.count === 0 ? 0 : this.#countInTime(tails);
  }

  /** Returns the result of `#countListed`, or the estimate if that takes longer than `COUNT_WAIT_MS`. */
  async #countInTime(tails: Tails): Promise<number> {
    const { clock, inBackground } = this.context;
    let count = this.#estimate(tails);
    const counting = this.#countListed(tails).then((listed) => {
      count = listed;
    });
    inBackground(counting);
    await settlesWithin(clock, counting, COUNT_WAIT_MS);
    return count;
  }

  /** Returns an upper bound: the number of offsets that the queue has neither redriven nor dropped, but at most `countMax`. */
  #estimate(tails: Tails, countMax: number = this.context.ledger.count): number {
    const { ledger } = this.context;
    const offsetCount = tails.entries().reduce((sum, [streamId, tail]) => sum + ledger.countOffsets(streamId, { from: 0, to: tail }), 0);
    return Math.min(countMax, offsetCount);
  }

  /** Counts exactly within the first `QUEUE_LOOKAHEAD` offsets. To bound the cost, each later offset is assumed to be a dead letter. */
  async #countListed(tails: Tails): Promise<number> {
    const { state, ledger } = this.context;
    const deadLetterQueue = await this.findDeadLetterQueue();
    const streamIds = [...tails.keys()];
    const isShared = tails.values().reduce((sum, tail) => sum + tail, 0) > ledger.appendedTo(streamIds[0] ?? 0);
    // If other writers share the stream, the ledger cannot tell how many of the trimmed records were this queue's dead letters.
    const isSharedAndTrimmed = isShared && streamIds.some((streamId) => state.lookups.startOffsetOf(streamId) > 0);
    // The estimate is exact unless a dead-letter queue may have finished some dead letters, or the stream is shared and trimmed.
    if (deadLetterQueue === null && !isSharedAndTrimmed) return this.#estimate(tails);
    let count = 0;
    let offsetsLeft = QUEUE_LOOKAHEAD;
    for (const [streamId, tail] of tails) {
      const from = Math.min(tail, ledger.firstOffset(streamId));
      const to = Math.min(tail, from + offsetsLeft);
      offsetsLeft -= to - from;
      const own = isShared ? await this.index.offsetsIn(streamId, { from, to }) : Array.from({ length: to - from }, (_, at) => from + at);
      const offsets = own.filter((offset) => ledger.has(streamId, offset));
      const statuses = await this.#statusesOf(deadLetterQueue, streamId, offsets);
      count += statuses.filter(isListed).length + ledger.countOffsets(streamId, { from: to, to: tail });
    }
    return Math.min(ledger.count, count);
  }

  /**
   * Counts this queue's dead letters in the stream or topic `name`, by reading it. Use it for a stream that the queue has used earlier, for
   * which the ledger has no count.
   */
  async countIn(name: string): Promise<number> {
    const { state, cluster } = this.context;
    let count = 0;
    for await (const { listed } of this.pages(null, await cluster.requireTails(name), state.config.createdAtMs)) count += listed.length;
    return count;
  }

  /** Returns the offset of the queue's first dead letter below `end`, or null if it has none there. */
  async firstBelow(streamId: number, end: number): Promise<number | null> {
    const { ledger } = this.context;
    for (let from = ledger.firstOffset(streamId); from < end; from += PAGE_RECORDS) {
      const own = await this.index.offsetsIn(streamId, { from, to: Math.min(end, from + PAGE_RECORDS) });
      const first = own.find((offset) => ledger.has(streamId, offset));
      if (first !== undefined) return first;
    }
    return null;
  }
}

/** A cursor is `STREAM-OFFSET-END`. */
function parseListCursor(cursor: string | null): Readonly<Record<"resumeStreamId" | "resumeOffset" | "resumeEnd", number>> {
  if (cursor === null) return { resumeStreamId: 0, resumeOffset: 0, resumeEnd: Number.POSITIVE_INFINITY };
  const [, streamId, offset, end] = /^(\d{1,15})-(\d{1,15})-(\d{1,15})$/.exec(cursor) ?? [];
  if (streamId === undefined) throw invalidPageCursor(cursor);
  return { resumeStreamId: Number(streamId), resumeOffset: Number(offset), resumeEnd: Number(end) };
}
