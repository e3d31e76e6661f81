/**
 * Sets up the outputs (progress and results) of one queue's jobs. `openResults` builds the objects, the three tasks do the background work,
 * and `defineResultCalls` defines the requests that any node can send to the queue's coordinator.
 *
 * `core/task.ts` explains the members of a task, and `core/calls.ts` the kinds of call. `storage/job-streams.ts` explains where an output
 * is kept: inline (in the queue's state), parked or packed (in a hidden stream shared by many jobs), or in a stream of its own.
 *
 * A handler runs inside `respondAfter`, which holds the response back until the state behind it is durable, or inside
 * `withLookAhead("show")`, which first also reads some of the backlog. That reveals which waiting jobs are duplicates, whose readers get
 * the output of the original job.
 */
import type { GrowthGate } from "../../../domain/memory/growth-gate.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import type { CallKinds } from "../core/calls.ts";
import { type QueueTask, withoutTimer } from "../core/task.ts";
import type { DeadLetterReader } from "../dead-letters/reader.ts";
import { decodeReport, encodeLargePage, encodeNamedPage, lengthOfPage } from "../definitions/output-streams.ts";
import type { Report } from "../definitions/queue-service.ts";
import type { Jobs } from "../jobs/jobs.ts";
import { unsettledJobsWithOutput } from "./jobs-with-output.ts";
import { OutputExpiryCheck } from "./output-expiry-check.ts";
import { Outputs } from "./outputs.ts";
import { peekResults } from "./peek-results.ts";
import { ResultBatch } from "./result-batch.ts";
import type { JobStreamsContext } from "./storage/job-streams.ts";

interface ResultsDeps {
  readonly growth: GrowthGate;
  readonly jobs: Jobs;
  readonly letters: DeadLetterReader;
  /** Resolves with false if a parent job may still ask for this job's output. Otherwise the queue also forgets the job's parent. */
  releaseOutput(job: JobOrigin): Promise<boolean>;
}

export type Results = ReturnType<typeof openResults>;

export function openResults(context: JobStreamsContext, { growth, jobs, letters, releaseOutput }: ResultsDeps) {
  const outputs = new Outputs(context, jobs, growth);
  const expiryCheck = new OutputExpiryCheck(context, jobs, outputs, letters, { releaseOutput });
  return { jobStreams: context.jobStreams, outputs, expiryCheck };
}

/** Appends a last event to the output of each job that has ended without a result, so that its readers stop waiting. */
export const publishEndEvents: QueueTask<Results> = {
  start({ outputs }, { isResumed, lastWrittenAtMs, followsBreak }) {
    // The previous coordinator may have crashed or stopped before it published its last end events, so repeat them. `isResumed` says that
    // this node has only unloaded the queue to free memory. An unload waits for the events, so none is missing then.
    if (!isResumed) outputs.repeatRecentEndEvents(lastWrittenAtMs, followsBreak);
  },
  react: withoutTimer(({ outputs }) => outputs.publishEndEvents()),
  // This task needs nothing from the queue. Every 10 s while the queue is active, it only empties a cache.
  keepUp: ({ outputs }) => outputs.clearCache(),
  onEnd: ({ outputs }) => outputs.wakeAll(),
};

/**
 * Moves outputs and steps out of the queue's state when they are old or too many. The queue stays in memory until that is done, as nothing
 * else can move them. If some have been in the state for long, or the retention of the packs is off, a node also loads the queue after a
 * restart without a request. The periodic work (`keepUp`) runs every 10 s.
 */
export const moveInlineRecords: QueueTask<Results> = {
  needs({ jobStreams }) {
    // `mustRun` is the work that must go on after a restart, and `isBusy` is any work.
    if (jobStreams.mustRun) return "loadAtStart";
    return jobStreams.isBusy ? "memory" : "nothing";
  },
  react: withoutTimer(({ jobStreams }) => jobStreams.react()),
  keepUp: ({ jobStreams }) => jobStreams.keepUp(),
  // A read restarts an output's TTL, which is called a renewal. Renewals that have been put off are only in memory.
  preventsUnload: ({ jobStreams }) => jobStreams.hasPostponedRenewals,
  needsUpkeepWhileUnloaded: ({ jobStreams }) => jobStreams.isBusy,
};

/**
 * Lets parked outputs expire once their jobs have ended. They are in a stream without retention, so that takes a periodic scan. While any
 * output is parked, the queue checks every 10 s whether a scan is due (`keepUp`). While one is due, the queue also stays in memory, or an
 * unused queue would keep these outputs forever.
 */
export const letOutputsExpire: QueueTask<Results> = {
  needs({ jobStreams, expiryCheck }) {
    if (jobStreams.expiry.isPending(expiryCheck)) return "memory";
    return jobStreams.hasParkedOutputs ? "upkeep" : "nothing";
  },
  keepUp: ({ jobStreams, expiryCheck }) => jobStreams.expiry.keepUp(expiryCheck),
  needsUpkeepWhileUnloaded: ({ jobStreams, expiryCheck }) => jobStreams.expiry.isPending(expiryCheck),
};

export function defineResultCalls(kinds: CallKinds<{ results: Results }>) {
  const { define, defineNonUrgentChange, defineChange, defineRead } = kinds;
  return {
    open: defineNonUrgentChange("openOutput", (queue, [job]: [JobOrigin]) =>
      queue.withLookAhead("show", () => queue.results.outputs.open(job)),
    ),
    // The report travels as JSON text. Parsing it would round large numbers, and the encoding of calls between nodes would mistake a user's
    // member named `record` for a stream record.
    write: defineChange("writeOutput", (queue, [origin, report]: [JobOrigin, string]) =>
      queue.respondAfter(() => queue.results.outputs.write(origin, decodeReport(report))),
    ),
    writeBatch: defineChange("writeOutputBatch", (queue, [requests]: [(readonly [JobOrigin, Report])[]]) =>
      queue.respondAfter(() => queue.results.outputs.writeBatch(requests)),
    ),
    /**
     * Serves a long poll for one output. A page longer than `lengthMax` is replaced by a placeholder, and its readers then share one fetch
     * of it (`service/job-service.ts`). `_waitMs` is the wait that the caller asked for, and `waitMs` is what is left of it.
     */
    read: defineRead(
      "readOutput",
      (queue, [origin, from, _waitMs, lengthMax]: [JobOrigin, number | null, number, number?], signal, waitMs) => {
        const read = async (): Promise<string> => {
          const { name, page } = await queue.results.outputs.read(origin, from, waitMs, signal);
          return lengthMax !== undefined && lengthOfPage(page) > lengthMax ? encodeLargePage(name, page) : encodeNamedPage(name, page);
        };
        return queue.results.outputs.mayBeUnreadDuplicate(origin) ? queue.withLookAhead("show", read) : queue.respondAfter(read);
      },
      { waitMsOf: ([_origin, _from, waitMs]) => waitMs },
    ),
    /** Serves one long poll for the ends of many jobs. */
    readResults: defineRead(
      "readResults",
      (queue, [jobs]: [JobOrigin[], number], signal, waitMs) => {
        const read = () => new ResultBatch(queue.context, queue.results.outputs, jobs).read(waitMs, signal);
        const mayHaveDuplicate = jobs.some((origin) => queue.results.outputs.mayBeUnreadDuplicate(origin));
        return mayHaveDuplicate ? queue.withLookAhead("show", read) : queue.respondAfter(read);
      },
      { waitMsOf: ([_jobs, waitMs]) => waitMs },
    ),
    peekResults: defineRead(
      "peekResults",
      (queue, [jobs]: [JobOrigin[]]) => queue.respondAfter(() => peekResults(queue.results.jobStreams, jobs)),
      { since: 18 },
    ),
    /** Lists the unfinished jobs that have an output, and so may have readers. The name on the wire cannot change between releases. */
    unsettledWithOutput: defineChange("followedJobs", (queue) => queue.respondAfter(() => unsettledJobsWithOutput(queue.context))),
    /** The owner of an output's stream asks this before it lets the stream expire. */
    haveJobsEnded: define("haveJobsEnded", (queue, [origins]: [JobOrigin[]]) =>
      queue.respondAfter(async () => {
        // A crash may have left a second copy of an output in the queue's state, which would bring the output back after its stream has
        // expired. `reveal` finishes the move into the stream, and so removes that copy.
        await Promise.all(origins.map((origin) => queue.results.outputs.reveal(origin)));
        return queue.results.expiryCheck.mayExpire(origins);
      }),
    ),
  };
}
