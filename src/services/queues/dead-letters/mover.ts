/**
 * Redrives jobs out of a dead-letter queue by moving them: it appends a copy of each dead letter to the source, exactly once.
 * A dead-letter queue is another queue that reads this queue's dead letters as its jobs. `redrive-and-purge.ts` says when a redrive
 * takes this form. A batch has three steps:
 *
 * 1. The queue stores which dead letters are in the batch, and appends their copies, as with any batch of a `BatchAppender`.
 * 2. It ends the original jobs, and stores that the batch is appended.
 * 3. It withdraws (removes) the dead letters from the dead-letter queue, and stores that the batch is finished.
 *
 * If the source rejects the append, the jobs without copies leave the batch and stay dead letters, so that they block no other
 * request. After any other failure or a crash, the queue finishes the batch by itself.
 *
 * Nothing is withdrawn before step 2 is durable. So if a dead letter is gone when the append is repeated, a worker of the dead-letter
 * queue has finished it. It then gets no copy, unless it has one already.
 *
 * The state keeps the latest batch in `moveBatch`. Its `isAppended` becomes true in step 2, and its `offsets` become empty in step 3.
 *
 * The queue's ledger knows which records are still dead letters. It calls one taken once it has been redriven or dropped.
 */
import { BATCH_PAYLOADS_MAX } from "../../../domain/limits.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import { toRejection } from "../../../wire/error-table.ts";
import type { Producer } from "../../cluster/cluster-streams.ts";
import { changed } from "../../coordination/state-log.ts";
import type { Effects } from "../../coordination/tracked-change.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import { BatchAppender } from "../core/batch-appender.ts";
import type { OtherQueues, QueueContext } from "../core/context.ts";
import { jobOfDeadLetter } from "../core/endings/ending-job.ts";
import { endJobs } from "../core/endings/endings.ts";
import { MissedTurn } from "../core/turn.ts";
import { isErasedLetter } from "../definitions/erased-letters.ts";
import type { Position } from "../state/entries/entry.ts";
import type { MoveBatch } from "../state/format/record.ts";
import { findUnsettledDeadLetters, withdrawDeadLetters } from "./dead-letter-queue.ts";
import { appendCopiesOf, groupByTarget, isOutcomeUnknown, moveProducerId } from "./move-copies.ts";
import { RedriveTally } from "./redrive-tally.ts";

/** Concurrent moves share a batch up to this size, and up to `BATCH_PAYLOADS_MAX` dead letters. */
const SHARED_BATCH_BYTES = MIB;

/** One request to move some dead letters of the stream `streamId`. */
export interface Move {
  readonly deadLetterQueueId: number;
  readonly streamId: number;
  /** The dead letters must fit into one append. */
  readonly letters: readonly StoredRecord[];
  /** The id of the redrive, if it has one. */
  readonly redriveId: string | null;
  readonly effects: Effects;
  /** Gets the number of dead letters that were moved. What it changes is stored in the same record as their endings. */
  onMoved(count: number): void;
}

interface AppendOutcome {
  readonly copied: readonly StoredRecord[];
  /** Why the batch's other dead letters have got no copies, or null if there are none. */
  readonly refusal: PicoError | null;
}

export class DeadLetterMover extends BatchAppender<MoveBatch> {
  /** The moves that are not in a batch yet, oldest first. */
  readonly #waiting = new Set<Move>();
  /** The latest move of each sequence, and for each move the one before it in its sequence. */
  readonly #latestInSequence = new WeakMap<object, Move>();
  readonly #predecessors = new WeakMap<Move, Move>();
  /** The moves that have been left out of their batch, because their predecessor has failed. */
  readonly #dropped = new WeakSet<Move>();
  /** The moves in the unfinished batch. It is empty if an earlier coordinator began that batch. */
  #movesInBatch: readonly Move[] = [];
  /** The records of a batch that has had no attempt yet. A repeat reads them again. */
  #firstAttemptLetters: readonly StoredRecord[] | null = null;

  constructor(
    context: QueueContext,
    private readonly queues: OtherQueues,
  ) {
    super(context, moveProducerId(context.queueId));
  }

  get hasUnfinishedBatch(): boolean {
    return this.#unfinished !== null;
  }

  /** Whether a batch is unfinished or about to begin. */
  get hasWork(): boolean {
    return this.hasUnfinishedBatch || this.#waiting.size > 0;
  }

  /** Whether some dead letters may have copies although they are still listed. */
  get isAppending(): boolean {
    return this.#unfinished?.isAppended === false;
  }

  get #unfinished(): MoveBatch | null {
    const { moveBatch } = this.context.state;
    return moveBatch === null || moveBatch.offsets.length === 0 ? null : moveBatch;
  }

  /** Whether the dead letter is in the unfinished batch, so that it may have a copy although it is still listed. */
  isMoving({ streamId, offset }: Position): boolean {
    return this.#unfinished?.streamId === streamId && this.#unfinished.offsets.includes(offset);
  }

  /**
   * Resolves when the dead letters have been moved and withdrawn. If it throws, they may still be moved later. Moves with the same
   * `sequence` must not overtake each other, so once one has failed, those that wait behind it throw `MissedTurn`.
   */
  async move(move: Move, sequence?: object): Promise<void> {
    if (sequence !== undefined) this.#addToSequence(move, sequence);
    this.#waiting.add(move);
    try {
      while (this.#waiting.has(move) || this.#movesInBatch.includes(move)) {
        const error = await this.#attempt();
        if (this.#dropped.has(move)) throw new MissedTurn();
        if (error === null) continue;
        // The failed batch did not include this move. Try again, unless that batch is still in the way.
        if (this.#waiting.has(move)) {
          if (this.hasUnfinishedBatch) throw earlierMoveUnfinished(error);
          continue;
        }
        // The failed batch included this move. But the source may have rejected only the dead letters of other moves, so this one fails
        // only if the batch is unfinished, or some of its own dead letters are left.
        if (this.hasUnfinishedBatch || this.#hasLettersLeft(move)) throw error;
      }
      // A finished move holds no later one back, and a list with many keys must not keep a record for each.
      if (sequence !== undefined && this.#latestInSequence.get(sequence) === move) this.#latestInSequence.delete(sequence);
    } finally {
      this.#waiting.delete(move);
      // The chain would otherwise keep all records of the sequence in memory.
      this.#predecessors.delete(move);
    }
  }

  #addToSequence(move: Move, sequence: object): void {
    const predecessor = this.#latestInSequence.get(sequence);
    if (predecessor !== undefined) this.#predecessors.set(move, predecessor);
    this.#latestInSequence.set(sequence, move);
  }

  #hasLettersLeft({ streamId, letters }: Move): boolean {
    return letters.some(({ offset }) => !this.context.ledger.hasTaken(streamId, offset));
  }

  /** Finishes the batch that a failure has left, if there is one. Throws `unavailable` if it is still unfinished after another attempt. */
  async finishBatch(): Promise<void> {
    const epoch = this.#unfinished?.epoch;
    const isPending = (): boolean => epoch !== undefined && this.#unfinished?.epoch === epoch;
    while (isPending()) {
      const error = await this.#attempt();
      if (error !== null && isPending()) throw earlierMoveUnfinished(error);
    }
  }

  async #attempt(): Promise<PicoError | null> {
    if (this.context.ended.aborted) throw changed(`queue ${this.context.queue}`);
    return this.attemptNow();
  }

  protected get isDue(): boolean {
    return this.hasWork;
  }

  protected async nextBatch(): Promise<MoveBatch | null> {
    const { mustRunFlag, inBackground } = this.context;
    if (this.hasUnfinishedBatch) return this.#unfinished;
    // The must-run flag makes a node load the queue after a crash. Without it, nothing would finish the batch, and the dead-letter queue
    // would keep dead letters that have copies.
    await mustRunFlag.trySet(inBackground);
    this.#beginBatch();
    return this.#unfinished;
  }

  #beginBatch(): void {
    const { state, ledger } = this.context;
    const moves = this.#takeWaitingMoves();
    const [first] = moves;
    if (first === undefined) return;
    const { deadLetterQueueId, streamId, redriveId } = first;
    // Two requests may name the same dead letter, and a third may have redriven or dropped it meanwhile.
    const byOffset = new Map(moves.flatMap(({ letters }) => letters.map((letter) => [letter.offset, letter] as const)));
    const letters = [...byOffset.values()].filter(({ offset }) => !ledger.hasTaken(streamId, offset));
    if (letters.length === 0) return;
    const stamp = this.newStamp(state.moveBatch?.epoch ?? 0, state.config.settings.source);
    // This field belongs to the repair after a restore (`restore/move-repair.ts`). Each batch only carries it over.
    const repairedEpoch = state.moveBatch?.repairedEpoch ?? 0;
    for (const move of moves) noteChanges(move);
    state.setMoveBatch({ ...stamp, deadLetterQueueId, streamId, offsets: offsetsOf(letters), redriveId, isAppended: false, repairedEpoch });
    this.#movesInBatch = moves;
    this.#firstAttemptLetters = letters;
  }

  /** Takes the oldest move, and those after it that can share its batch. */
  #takeWaitingMoves(): Move[] {
    const moves: Move[] = [];
    let count = 0;
    let sizeBytes = 0;
    for (const move of this.#waiting) {
      const predecessor = this.#predecessors.get(move);
      if (predecessor !== undefined && !moves.includes(predecessor) && this.#hasLettersLeft(predecessor)) {
        this.#dropped.add(move);
        this.#waiting.delete(move);
        continue;
      }
      count += move.letters.length;
      for (const letter of move.letters) sizeBytes += sizeOf(letter);
      const [first] = moves;
      const isFull = count > BATCH_PAYLOADS_MAX || sizeBytes > SHARED_BATCH_BYTES;
      if (first !== undefined && (isFull || !canShareBatch(first, move))) break;
      moves.push(move);
      this.#waiting.delete(move);
    }
    return moves;
  }

  /** Runs the three steps of the file's header, or only the third if an earlier attempt has done the others. */
  protected async append(batch: MoveBatch, producer: Producer): Promise<void> {
    const { state, store } = this.context;
    if (batch.isAppended) return this.#withdraw(batch);
    const { copied, refusal } = await this.#appendCopies(batch, producer);
    this.#noteMoved(batch, copied);
    const appended = { ...batch, offsets: offsetsOf(copied), isAppended: true };
    state.setMoveBatch(appended);
    if (copied.length === 0) this.#movesInBatch = [];
    await store();
    await this.#withdraw(appended);
    // The base class calls `remove` after a success. After a refusal, the batch is finished too, so remove it here before throwing.
    if (refusal === null) return;
    this.remove(appended);
    throw refusal;
  }

  async #withdraw({ deadLetterQueueId, streamId, offsets }: MoveBatch): Promise<void> {
    if (offsets.length > 0) await withdrawDeadLetters(this.queues, deadLetterQueueId, streamId, offsets);
  }

  /** Appends the copies. If the source rejects some or all, this returns which ones it has. Throws if the append must be repeated. */
  async #appendCopies(batch: MoveBatch, producer: Producer): Promise<AppendOutcome> {
    const isFirstAttempt = this.#firstAttemptLetters !== null;
    const remaining = this.#firstAttemptLetters ?? (await this.#readRemainingLetters(batch));
    // An erasure may have begun since the batch did.
    const letters = remaining.filter((letter) => !isErasedLetter(this.context.view, letter));
    this.#firstAttemptLetters = null;
    try {
      if (letters.length > 0) await appendCopiesOf(this.context.cluster, this.context.state, batch.streamId, letters, producer);
      return { copied: letters, refusal: null };
    } catch (error) {
      if (!isPicoError(error) || isOutcomeUnknown(error)) throw error;
      const isUnavailable = toRejection(error).status === 503;
      // Find out which copies the source has. A 503 means that this attempt has stored nothing, so after a first attempt there are none.
      // That saves asking the source, which could not respond if its node is down. After any other error, some partitions may have their
      // copies, and on a repeat an earlier attempt may have stored some.
      const copied = isUnavailable && isFirstAttempt ? [] : await this.#findCopied(letters, producer);
      // The source shows copies from an earlier attempt, but they may not be durable yet. So repeat the append once it has recovered.
      if (isUnavailable && copied.length > 0) throw error;
      return { copied, refusal: copied.length < letters.length ? error : null };
    }
  }

  /** Returns the dead letters whose copies the source has. */
  async #findCopied(letters: readonly StoredRecord[], producer: Producer): Promise<StoredRecord[]> {
    const { state, view, cluster } = this.context;
    const copied: StoredRecord[] = [];
    for (const [streamId, group] of groupByTarget(view, state.config.settings.source, letters, producer)) {
      const target = view.streamById(streamId);
      if (target !== null && (await cluster.epochOf(target, producer.id)) === producer.epoch) copied.push(...group);
    }
    return copied;
  }

  /** Reads the batch's dead letters again for a repeat. It leaves out those that either queue has finished with meanwhile. */
  async #readRemainingLetters({ deadLetterQueueId, streamId, offsets }: MoveBatch): Promise<StoredRecord[]> {
    const { ledger, records } = this.context;
    const unsettled = (await findUnsettledDeadLetters(this.queues, deadLetterQueueId, streamId, offsets)) ?? offsets;
    const positions = unsettled.filter((offset) => ledger.has(streamId, offset)).map((offset) => ({ streamId, offset }));
    using reservation = await records.reserve(positions.length, SHARED_BATCH_BYTES);
    // A repeat must have all of the dead letters. They came from one page, so they are no larger than that.
    const found = await records.load(positions, Number.POSITIVE_INFINITY, reservation);
    return positions.flatMap((position) => {
      const record = found.get(position);
      if (record instanceof PicoError) throw record;
      return record === undefined || record === "missing" ? [] : [record];
    });
  }

  /**
   * Ends the moved jobs, and tells each request its count. After a failover no request waits, so the count is stored for the redrive's id.
   */
  #noteMoved({ streamId, redriveId }: MoveBatch, letters: readonly StoredRecord[]): void {
    if (this.#movesInBatch.length === 0) {
      new RedriveTally(this.context.state, redriveId).add(this.#endLetters(streamId, letters));
      return;
    }
    const appended = new Set(offsetsOf(letters));
    for (const move of this.#movesInBatch) {
      const moved = move.letters.filter(({ offset }) => appended.has(offset));
      move.onMoved(this.#endLetters(streamId, moved));
    }
  }

  /** Ends the jobs of these dead letters, and returns their number. It leaves out any that another request has redriven or dropped. */
  #endLetters(streamId: number, letters: readonly StoredRecord[]): number {
    const { state, ledger, queue, nowMs } = this.context;
    const untaken = letters.filter(({ offset }) => !ledger.hasTaken(streamId, offset));
    ledger.remove(streamId, offsetsOf(untaken));
    const jobs = untaken.map((letter) => jobOfDeadLetter(queue, letter));
    return endJobs(state, jobs, "moved", nowMs());
  }

  protected remove(batch: MoveBatch): void {
    this.context.state.setMoveBatch({ ...batch, offsets: [] });
    this.#movesInBatch = [];
  }

  protected describeFailure(error: PicoError): string {
    return `a redrive out of the dead-letter queue cannot be finished: ${toRejection(error).message}`;
  }
}

function earlierMoveUnfinished(cause: PicoError): PicoError {
  const reason = toRejection(cause).message;
  return unavailable(`an earlier move of dead letters to the source is unfinished, and this request must wait for it: ${reason}`, {
    cause,
  });
}

function noteChanges({ effects }: Move): void {
  effects.noteStateChange();
  effects.noteExternalChange();
}

function canShareBatch(left: Move, right: Move): boolean {
  return left.deadLetterQueueId === right.deadLetterQueueId && left.streamId === right.streamId && left.redriveId === right.redriveId;
}

export function offsetsOf(items: Iterable<{ readonly offset: number }>): number[] {
  return Array.from(items, ({ offset }) => offset);
}
