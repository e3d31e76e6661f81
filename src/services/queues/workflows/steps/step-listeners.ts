/**
 * Keeps the long polls with which workers wait for the child jobs of a job that they are running. Such a poll is called listening. Before a
 * worker puts a job to sleep until its children have ended, it listens for a short time. If they end in that time, the job continues in the
 * same delivery.
 *
 * A listener gets a response once its job has news, which takes two things: the entry has the flag `isWoken` (set by `wake` in `waits.ts`),
 * and the job's steps have records that the worker lacks. If the flag is set but the worker has all records, the worker has already acted
 * on that wake. The flag is then cleared, because it would otherwise end the job's next sleep at once.
 *
 * A job that waits for the next job of its key listens in the same way, and also has news while that job may be offered to it. It keeps
 * its flag meanwhile, so that it does not sleep beside its message if the response with the offer is lost.
 */
import { Wakeup } from "../../../../lib/async/wakeup.ts";
import { changed } from "../../../coordination/state-log.ts";
import type { QueueContext } from "../../core/context.ts";
import { firstOriginOfEntry } from "../../core/endings/ending-job.ts";
import { queueStreamName } from "../../definitions/queue-service.ts";
import type { Entry } from "../../state/entries/entry.ts";
import type { StepStreams } from "./step-streams.ts";

export interface ListeningJob {
  readonly entry: Entry;
  readonly leaseId: number;
  /** The number of records that the worker has. */
  readonly from: number;
}

export class StepListeners {
  /** The long polls that are waiting, each with the jobs that it asks about. */
  readonly #wakeups = new Map<Wakeup, readonly ListeningJob[]>();

  constructor(
    private readonly context: QueueContext,
    private readonly streams: StepStreams,
    private readonly mayOffer: (entry: Entry) => boolean,
  ) {}

  /** Waits up to `waitMs` until any of the jobs has news or has lost its lease. Returns the jobs for which neither has happened. */
  async listen(jobs: readonly ListeningJob[], waitMs: number): Promise<ListeningJob[]> {
    const { clock, work, ended, queue } = this.context;
    const untilMs = clock.monotonicMs() + waitMs;
    const mayHaveNews = this.#mayHaveNews;
    for (;;) {
      // Clear the outdated wakes first. For a job that passes `mayHaveNews` after that, there is something to tell.
      await Promise.all(jobs.filter(({ entry }) => entry.traits?.isWoken === true).map((job) => this.#removeWakeIfSeen(job)));
      const leftMs = untilMs - clock.monotonicMs();
      if (leftMs < 1 || jobs.some(mayHaveNews)) return jobs.filter((job) => !mayHaveNews(job));
      using wakeup = new Wakeup(ended);
      this.#wakeups.set(wakeup, jobs);
      // `work.except` keeps the pause from counting as work in progress of this queue.
      await work.except(wakeup.wait(clock, leftMs));
      this.#wakeups.delete(wakeup);
      // This coordinator has stopped, so the request must go to the queue's next one.
      if (ended.aborted) throw changed(queueStreamName(queue));
    }
  }

  /** Call it after waking jobs. Those that have been woken together then share a response. */
  notify(): void {
    for (const [wakeup, jobs] of this.#wakeups) if (jobs.some(this.#mayHaveNews)) wakeup.wake();
  }

  /** Whether the listener may need a response: the job has been woken or has a message, or its worker has lost the lease. */
  readonly #mayHaveNews = (job: ListeningJob): boolean => !hasLease(job) || job.entry.traits?.isWoken === true || this.mayOffer(job.entry);

  /** Clears `isWoken` if the worker already has all of the job's records, and no message waits. */
  async #removeWakeIfSeen(job: ListeningJob): Promise<void> {
    const { state } = this.context;
    const first = firstOriginOfEntry(state, job.entry);
    if (first === null) return;
    const name = this.streams.nameOf(first);
    // Records are appended, and their jobs woken, under this lock.
    await this.streams.withLock(name, async () => {
      if (!hasLease(job)) return;
      const isSeen = (await this.streams.tailOf(name)) === job.from;
      // Check the lease again, as it may have ended during the read.
      if (isSeen && hasLease(job) && !this.mayOffer(job.entry)) state.entries.changeTraits(job.entry, { isWoken: undefined });
    });
  }
}

function hasLease({ entry, leaseId }: ListeningJob): boolean {
  return entry.state === "leased" && entry.leaseId === leaseId;
}
