/**
 * Keeps a dead job from coming back while another unfinished job has its id. A death frees the id, so that is common: a card is declined,
 * and the customer pays for the order again with another.
 *
 * The other job has been ingested, or is in the backlog, or is a dead letter that a redrive has taken and the queue has yet to read.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { formatRef, isSameOrigin, type JobOrigin, refPrefixOf } from "../../../wire/jobs.ts";
import type { QueueContext } from "../core/context.ts";
import { sentIdDigestOf } from "../core/endings/ending-job.ts";
import { isCreatedThroughSqs } from "../core/endings/sqs-queue.ts";
import type { UnreadJob } from "../core/intake/backlog-duplicates.ts";
import type { Intake } from "../core/intake/intake.ts";
import { describeIdConflict } from "../core/intake/unfinished-id.ts";
import type { DeadJobId, Job } from "../definitions/queue-service.ts";
import { canHoldId, fromDeadLetter, originOf } from "../definitions/record-headers.ts";
import type { Position } from "../state/entries/entry.ts";
import { isRedriving } from "../state/format/cursors.ts";
import type { DeadLetterIndex } from "./lookup-index.ts";

/** A job that the queue has yet to ingest, and that will then hold its id. */
export interface UnreadHolder {
  readonly digest: string;
  readonly origin: JobOrigin;
  /** False once the job has been ingested, cancelled or dropped, or if it would be dropped now. */
  isPending(): boolean;
}

/** Returns null if the job has no id that another could take over. */
export function deadJobIdOf({ record }: Pick<Job, "record">, isSqsQueue: boolean): DeadJobId | null {
  const digest = canHoldId(record, isSqsQueue) ? sentIdDigestOf(record) : null;
  return digest === null ? null : { digest, sentAtMs: record.timestampMs };
}

export class IdConflicts {
  constructor(
    private readonly context: QueueContext,
    private readonly intake: Intake,
    private readonly letters: DeadLetterIndex,
  ) {}

  /** While a node of release 0.11.0 is live, a dead job may run beside a newer one, whichever node has the queue. */
  get isEnforced(): boolean {
    const { state, nowMs } = this.context;
    return state.config.settings.deduplicationMs > 0 && nowMs() >= state.lookups.deathFreesIdsSinceMs();
  }

  /** Like `deadJobIdOf`, for a job of this queue. */
  idOf(job: Pick<Job, "record">): DeadJobId | null {
    return deadJobIdOf(job, isCreatedThroughSqs(this.context.state.config.settings));
  }

  /**
   * Searches for an unfinished job with the id of this dead letter. It returns a check that throws `conflict` if there is one. That also
   * sees the jobs which are ingested after the search, so call it just before the letter is taken.
   */
  async prepareCheck(letter: StoredRecord): Promise<() => void> {
    const { state, queue } = this.context;
    const dead = fromDeadLetter(letter);
    const id = this.isEnforced ? this.idOf(dead) : null;
    if (id === null) return () => {};
    const origin = originOf(dead);
    const unread = (await this.findUnread([id.digest])).filter((job) => !isSameOrigin(job.origin, origin));
    return () => {
      const other = state.ids.otherHolderOf(id.digest, [origin]) ?? unread.find((job) => job.isPending())?.origin;
      if (other !== undefined) throw new PicoError("conflict", describeIdConflict(dead.record, formatRef(refPrefixOf(queue), other)));
    };
  }

  /** Returns the jobs with these ids that the queue has yet to ingest. Throws `unavailable` if the backlog is too long to search. */
  async findUnread(digests: readonly string[]): Promise<UnreadHolder[]> {
    if (digests.length === 0) return [];
    const redriven = (await this.findRedriven(digests)).flatMap(([position, letter]): UnreadHolder[] => {
      const job = fromDeadLetter(letter);
      const id = this.idOf(job);
      return id === null ? [] : [{ digest: id.digest, origin: originOf(job), isPending: () => this.isRedrivenAndUnread(position) }];
    });
    const { jobs, isComplete } = await this.intake.duplicates.findUnread(digests);
    if (!isComplete) {
      const problem = "a newer job with the same id may be in a part of the backlog that the queue has not searched yet";
      throw unavailable(`${problem}; let the workers catch up`);
    }
    return [...redriven, ...jobs.map((job) => ({ digest: job.digest, origin: job.origin, isPending: () => this.#willRun(job) }))];
  }

  #willRun({ digest, times, canRepeat, isUnread }: UnreadJob): boolean {
    const { ids, config } = this.context.state;
    return isUnread() && !(canRepeat && ids.originalOf(digest, times, config.settings.deduplicationMs) !== undefined);
  }

  /** Whether a redrive of all has taken dead letters that the queue has yet to read. */
  get hasUnreadRedriven(): boolean {
    return this.context.state.cursors.values().some(isRedriving);
  }

  isRedrivenAndUnread({ streamId, offset }: Position): boolean {
    const { state } = this.context;
    const cursor = state.cursors.get(streamId);
    return isRedriving(cursor) && cursor.position <= offset && offset < cursor.end && state.statusOf(streamId, offset) !== "settled";
  }

  /** Returns the letters that a redrive of all has taken, that the queue has yet to read, and that may have one of these ids. */
  async findRedriven(digests: readonly string[]): Promise<[Position, StoredRecord][]> {
    if (!this.hasUnreadRedriven) return [];
    const positions = (await this.letters.findByIds(digests)).filter((position) => this.isRedrivenAndUnread(position));
    const found: [Position, StoredRecord][] = [];
    for (const [position, letter] of await this.context.records.loadForEntries(positions)) {
      if (letter instanceof PicoError) throw letter;
      if (letter !== "missing") found.push([position, letter]);
    }
    return found;
  }
}
