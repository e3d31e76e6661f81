/**
 * One queue's part in the plan of further erasures (`remains-plan.ts`). It stores its finished jobs, so that the streams have every copy
 * that it will ever make of an erased job, clears its own streams, and reports what it has that no erasure reaches.
 */
import { type PicoError, unavailable } from "../../../lib/errors.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import type { Finished } from "../finished/wiring.ts";
import type { ErasureReach } from "./erased-copies.ts";
import { QueueJobTest } from "./erased-job-test.ts";
import { eraseFromOwnStreams, type OwnStreamsFeatures, type OwnStreamsProgress } from "./own-streams.ts";

export interface QueueRemains extends NonNullable<OwnStreamsProgress["result"]> {
  readonly hasSchedules: boolean;
  readonly hasChildren: boolean;
  readonly hasParents: boolean;
}

/** It is sent between nodes. */
export interface RemainsProgress {
  /** Null until the finished jobs are stored. */
  readonly ownStreams: OwnStreamsProgress | null;
  readonly unattributedCount: number;
  /** Null until the end. */
  readonly result: QueueRemains | null;
}

export interface RemainsFeatures extends OwnStreamsFeatures {
  readonly deadLetters: DeadLetters;
  readonly finished: Finished;
}

const NOT_BEGUN: RemainsProgress = { ownStreams: null, unattributedCount: 0, result: null };

/** Takes the next step, or the first one if `progress` is null. Returns the same progress if the step must be repeated later. */
export async function eraseRemains(
  queue: RemainsFeatures,
  reach: ErasureReach,
  progress: RemainsProgress | null,
): Promise<RemainsProgress> {
  const { context, deadLetters, finished } = queue;
  const before = progress ?? NOT_BEGUN;
  if (before.ownStreams === null && !(await storeFinishedJobs(finished))) return before;
  const test = new QueueJobTest(context, { letters: deadLetters.reader.index, kept: finished.kept }, reach);
  const ownStreams = await eraseFromOwnStreams(queue, test, before.ownStreams);
  const unattributedCount = before.unattributedCount + test.unattributedCount;
  if (ownStreams.result === null) return { ownStreams, unattributedCount, result: null };

  const { schedules, config } = context.state;
  const result = {
    ...ownStreams.result,
    unreachedCount: ownStreams.result.unreachedCount + unattributedCount,
    hasSchedules: schedules.byName.size > 0,
    hasChildren: config.hasCalls === true,
    hasParents: config.hasChildJobs === true,
  };
  return { ownStreams: null, unattributedCount, result };
}

/** Returns false if the jobs that have ended so far are still being stored, and throws if that is failing. */
export async function storeFinishedJobs({ appender }: Finished): Promise<boolean> {
  const isStored = await appender.flush();
  if (!isStored && appender.failure !== null) throw unavailable(appender.failure);
  return isStored;
}

/** Resolves once the stream or topic has the dead letters and the records of the queue's jobs that have ended so far. */
export async function storeCopies({ context, deadLetters, finished }: RemainsFeatures, name: string): Promise<null> {
  const { settings } = context.state.config;
  if (name !== settings.deadLetters && name !== settings.finishedJobs) return null;
  // A dead job ends only once it has its letter.
  if ((await deadLetters.appender.flush()) > 0) throw stillOnTheirWay("dead letters", deadLetters.appender.failure);
  await deadLetters.streamOptions.ensureForErasure();
  if (name === settings.finishedJobs && !(await finished.appender.flush()))
    throw stillOnTheirWay("finished jobs", finished.appender.failure);
  return null;
}

function stillOnTheirWay(copies: string, failure: string | null): PicoError {
  return unavailable(`nothing was erased, because ${copies} are still on their way to the stream: ${failure ?? "their append is slow"}`);
}
