/**
 * Keeps workers from getting the jobs that a client is about to cancel, redrive or delete in bulk.
 *
 * Such a client ends its jobs over several requests, and each ending can free a worker or a key, so that a job further down
 * its list would start. The client therefore first has all of them withheld from delivery. This class looks up those jobs, and adds them to
 * `core/endings/withheld-jobs.ts`.
 *
 * If they are dead letters, a dead-letter queue (another queue that reads them as its jobs) is asked to withhold them too.
 */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { settlesWithin } from "../../../lib/clock.ts";
import type { JobOrigin, ListedState } from "../../../wire/jobs.ts";
import type { QueueContext } from "../core/context.ts";
import { LookupSlice, type RecordHolder, SLICE_JOBS_MAX } from "../core/lookup-slice.ts";
import type { DeadLetterActions } from "../dead-letters/redrive-and-purge.ts";
import type { Position } from "../state/entries/entry.ts";
import { ignoreMissingJob, type Jobs } from "./jobs.ts";

/** A request waits this long for the dead-letter queue, which may be unavailable. The dead letters are then withheld in the background. */
const DEAD_LETTER_QUEUE_WAIT_MS = 10_000;

/** A job without its record, so that a long list of large jobs takes little memory. */
interface Withheld extends Position {
  readonly state: ListedState;
  readonly deadAtMs: number | undefined;
}

interface BulkChangeGuardDeps {
  readonly jobs: Jobs;
  readonly actions: DeadLetterActions;
}

export class BulkChangeGuard {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: BulkChangeGuardDeps,
  ) {}

  /**
   * Withholds the jobs that a client is about to cancel, and returns their number. With `state`, only the jobs in that state are withheld.
   * The client later releases the jobs by `requestId`.
   */
  async withholdJobs(requestId: string, origins: readonly JobOrigin[], state: ListedState | null): Promise<number> {
    const found = (await this.#find(origins)).filter((job) => state === null || job.state === state);
    for (const each of found) this.context.withheld.add(requestId, each, { isDead: each.state === "dead" });
    await this.#withholdInDeadLetterQueue(requestId, found);
    return found.length;
  }

  /**
   * Withholds, in the dead-letter queue, the dead letters that a client is about to redrive, and returns their number. Unlike
   * `withholdJobs`, it withholds nothing in this queue, so the children of those jobs can still be delivered.
   */
  async withholdLetters(requestId: string, origins: readonly JobOrigin[]): Promise<number> {
    const letters = (await this.#find(origins)).filter(({ state }) => state === "dead");
    await this.#withholdInDeadLetterQueue(requestId, letters);
    return letters.length;
  }

  /** Withholds all jobs of a queue that is about to be deleted. */
  withholdQueue(): void {
    this.context.withheld.addAll(`delete ${this.context.queueId}`);
  }

  /** Leaves out the jobs that have ended or are unknown. */
  async #find(origins: readonly JobOrigin[]): Promise<Withheld[]> {
    const { clock } = this.context;
    const lookups = new LookupSlice();
    const found: Withheld[] = [];
    for (let at = 0; at < origins.length; at += SLICE_JOBS_MAX) {
      // A lookup that finds its record in the cache never waits for I/O. So yield to the event loop, or a long list would block other
      // requests.
      await new Promise<void>((resolve) => clock.soon(resolve));
      const slice = origins.slice(at, at + SLICE_JOBS_MAX);
      const jobs = await mapConcurrently(slice, slice.length, (origin) => lookups.run((holder) => this.#findOne(origin, holder)));
      found.push(...jobs.filter((each) => each !== null));
    }
    return found;
  }

  async #findOne(origin: JobOrigin, holder: RecordHolder): Promise<Withheld | null> {
    const found = await this.deps.jobs.findJobOrCopy(origin, holder).catch(ignoreMissingJob);
    if (found === null) return null;
    const { streamId, offset, job } = found;
    return { streamId, offset, state: job.state, deadAtMs: job.deadAtMs };
  }

  async #withholdInDeadLetterQueue(requestId: string, found: readonly Withheld[]): Promise<void> {
    // Only a job whose dead letter is already stored has `deadAtMs`, and can be in a dead-letter queue.
    const letters = found.filter(({ deadAtMs }) => deadAtMs !== undefined);
    const withholding = this.deps.actions.withholdLetters(requestId, letters);
    this.context.inBackground(withholding);
    await settlesWithin(this.context.clock, withholding, DEAD_LETTER_QUEUE_WAIT_MS);
  }
}
