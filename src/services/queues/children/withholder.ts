/** Finds the jobs that a request is about to end, with all their descendants, and withholds them (`endings/withheld-jobs.ts`). */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { settlesWithin } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { JobOrigin, ListedState } from "../../../wire/jobs.ts";
import type { Withholding } from "../endings/withheld-jobs.ts";
import type { Found, Jobs } from "../jobs/jobs.ts";
import type { LetterTaker } from "../letters/letter-taker.ts";
import { firstOriginOf, originOf } from "../message-format.ts";
import type { QueueContext } from "../messages/context.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { Parents } from "./parents.ts";

const CONCURRENT_LOOKUPS_MAX = 16;
const PAGE_STREAMS = 2000;
/** A request waits this long for the descendants, which may be in a queue that is unavailable. The search then goes on without it. */
const DESCENDANTS_WAIT_MS = 10_000;

interface WithholderDeps {
  readonly jobs: Jobs;
  readonly parents: Parents;
  readonly streams: StepStreams;
  readonly taker: LetterTaker;
}

export class Withholder {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: WithholderDeps,
  ) {}

  /** Withholds the jobs that a client is about to cancel, and returns their number. With `state`, it leaves those in other states. */
  async withholdJobs(requestId: string, origins: readonly JobOrigin[], state: ListedState | null): Promise<number> {
    const all = await this.find(origins, (origin) => this.deps.jobs.findJobOrCopy(origin));
    const found = all.filter(({ job }) => state === null || job.state === state);
    // The client releases its own jobs when it has finished. The descendants are cancelled later, so they must stay withheld.
    const ofDescendants = { requestId: `descendants of ${requestId}`, endedAtMs: this.context.nowMs() };
    const descending = this.#withholdChildren(ofDescendants, this.#add(requestId, found));
    const letters = found.filter(({ job }) => job.deadAtMs !== undefined);
    await this.#waitFor(Promise.all([descending, this.deps.taker.withholdLetters(requestId, letters)]));
    return found.length;
  }

  /** Withholds, in the dead-letter queue, the letters that a client is about to redrive, and returns their number. Their children go on. */
  async withholdLetters(requestId: string, origins: readonly JobOrigin[]): Promise<number> {
    const found = await this.find(origins, (origin) => this.deps.jobs.findJobOrCopy(origin));
    const letters = found.filter(({ job }) => job.state === "dead");
    const stored = letters.filter(({ job }) => job.deadAtMs !== undefined);
    await this.#waitFor(this.deps.taker.withholdLetters(requestId, stored));
    return letters.length;
  }

  /** Withholds all jobs of a queue that is about to be deleted. */
  async withholdQueue(): Promise<void> {
    const { state, withheld, queueId, nowMs } = this.context;
    const withholding = { requestId: `delete ${queueId}`, endedAtMs: nowMs() };
    withheld.addAll(withholding.requestId);
    if (state.config.hasCalls) await this.#waitFor(this.#withholdAllChildren(withholding));
  }

  /** Withholds children that are about to be cancelled. A dead one stays, so only its descendants are withheld. */
  withholdFamilies(withholding: Withholding, children: readonly Found[]): Promise<void> {
    return this.#withholdChildren(withholding, this.#add(withholding.requestId, children));
  }

  /** Looks up many jobs, and leaves out those that have ended or are unknown. */
  async find(origins: readonly JobOrigin[], findOne: (origin: JobOrigin) => Promise<Found | null>): Promise<Found[]> {
    const found = await mapConcurrently(origins, CONCURRENT_LOOKUPS_MAX, async (origin) => {
      // Reads from the cache never wait for I/O, so the lookups would block other requests.
      await new Promise<void>((resolve) => this.context.clock.soon(resolve));
      try {
        return await findOne(origin);
      } catch (error) {
        if (!isPicoError(error, "not_found")) throw error;
        return null;
      }
    });
    return found.filter((each) => each !== null);
  }

  /** Returns the streams of steps that may name further jobs. The descendants of a job that was named before have been found then. */
  #add(requestId: string, found: readonly Found[]): string[] {
    const { state, withheld, queue } = this.context;
    const { streams } = this.deps;
    const fresh = found.filter((each) => !withheld.isNamed(each));
    for (const each of found) if (each.job.state !== "dead") withheld.add(requestId, each);
    if (!state.config.hasCalls) return [];
    return fresh
      .map(({ job }) => streams.nameOf(firstOriginOf(queue, job.record) ?? originOf(job)))
      .filter((name) => streams.mayExistSoon(name));
  }

  async #withholdChildren(withholding: Withholding, streams: readonly string[]): Promise<void> {
    await mapConcurrently(streams, CONCURRENT_LOOKUPS_MAX, (stream) => this.deps.parents.withholdChildren(stream, withholding));
  }

  async #withholdAllChildren(withholding: Withholding): Promise<void> {
    const { streams } = this.deps;
    for (const names of streams.pages(PAGE_STREAMS)) {
      if (this.context.ended.aborted) return;
      await this.#withholdChildren(withholding, names);
      await new Promise<void>((resolve) => this.context.clock.soon(resolve));
    }
  }

  async #waitFor(work: Promise<unknown>): Promise<void> {
    this.context.inBackground(work);
    await settlesWithin(this.context.clock, work, DESCENDANTS_WAIT_MS);
  }
}
