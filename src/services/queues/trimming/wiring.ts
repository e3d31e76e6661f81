/** Opens the trimming of a queue's source and dead letters, and defines its background task and calls. */
import type { CallKinds } from "../core/calls.ts";
import type { QueueContext } from "../core/context.ts";
import type { Intake } from "../core/intake/intake.ts";
import type { QueueTask } from "../core/task.ts";
import { SlowestReaderReport } from "./slowest-reader.ts";
import { mayNeedTrim, Trimmer, type TrimmerDeps, type TrimProgress } from "./trimmer.ts";

export type TrimmingDeps = TrimmerDeps;
export type Trimming = ReturnType<typeof openTrimming>;

export function openTrimming(context: QueueContext, deps: TrimmingDeps, intake: Intake) {
  const slowestReader = new SlowestReaderReport(context, deps.readers, (streamId): boolean => trimmer.thinning.isWanted(streamId));
  const trimmer = new Trimmer(context, deps);
  return { context, intake, trimmer, slowestReader };
}

/**
 * Frees the storage of the jobs that have ended. While the source still has records that the queue has read, the queue tries a trim every
 * 10 s (`upkeep` and `keepUp`). It also stays in memory without clients while it has to watch a slow reader of the source, or wait for
 * thinning (`Trimmer.mustStayLoaded`).
 */
export const trimSource: QueueTask<Trimming, TrimProgress> = {
  needs({ context, trimmer }) {
    if (trimmer.mustStayLoaded) return "memory";
    return mayNeedTrim(context) ? "upkeep" : "nothing";
  },
  isRunning: ({ trimmer }) => trimmer.isTrimming,
  keepUp: ({ trimmer }) => trimmer.start(),
  needsUpkeepWhileUnloaded: ({ context, trimmer }, hasChanged) => trimmer.mustStayLoaded || (hasChanged && mayNeedTrim(context)),
  save: ({ trimmer }) => trimmer.progress,
  resume: ({ trimmer }, progress) => trimmer.resume(progress),
};

/**
 * Defines the calls by which others learn which records this queue needs, for a trim or for thinning (`thinning-requests.ts`). They do not
 * count as use of the queue, or the queues of one source would keep each other in memory.
 */
export function defineTrimmingCalls({ define, defineUrgent }: CallKinds<{ readonly trimming: Trimming }>) {
  const currentTrimmer = ({ intake, trimmer }: Trimming): Trimmer => {
    intake.followView();
    return trimmer;
  };
  return {
    /** Another queue of the source asks for this before each of its trims. */
    neededOffsets: defineUrgent("floors", async ({ trimming }) => currentTrimmer(trimming).neededOffsets()),
    /** Another queue of the source asks for this if it wants a stream thinned. */
    unsettled: defineUrgent("unsettled", async ({ trimming }, [streamId]: [number]) => currentTrimmer(trimming).unsettled(streamId)),
    /** The owner of a stream of the source asks for this just before it commits a pass of thinning. */
    thinningEnds: define("thinningEnds", async ({ trimming }) => currentTrimmer(trimming).thinningEnds()),
  };
}
