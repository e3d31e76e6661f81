/** Works out what a queue reports about itself: the counts of its jobs, and what holds it up. */

import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { thinnedCountIn } from "../../../metadata/state/thinned-base.ts";
import { QUEUE_LISTED_KEYS_MAX } from "../../../wire/queue-settings.ts";
import type { Core } from "../core/delivery/wiring.ts";
import { hasCreatedSource, isTrimStated, trimsSource } from "../core/trim-rule.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import type { QueueDescription, QueueInfo, QueueMemory } from "../definitions/queue-service.ts";
import type { Finished } from "../finished/wiring.ts";
import { listPauses } from "../keys/pauses.ts";
import type { QueueState } from "../state/state.ts";
import type { Trimming } from "../trimming/wiring.ts";
import type { Workflows } from "../workflows/wiring.ts";
import { findBusiestKey, findRetainedJobs } from "./diagnosis.ts";
import type { TaskList } from "./task-list.ts";

/** A job whose key may start another one within this time counts as runnable, so that an autoscaler keeps a worker for it. */
const KEY_OPENS_SOON_MS = 60_000;

/** The part of a description that `countJobs` works out. */
type Counts = Omit<QueueDescription, keyof QueueInfo | "stalled" | "nodeId" | "lastReceiveAtMs" | "coordinatedSinceMs">;

interface Features {
  readonly core: Core;
  readonly deadLetters: DeadLetters;
  readonly finished: Finished;
  readonly trimming: Trimming;
  readonly workflows: Workflows;
}

export function infoOf(context: Core["context"]): QueueInfo {
  const { config } = context.state;
  const { settings, createdAtMs, updatedAtMs } = config;
  const isTrimSuspended = settings.trim && !trimsSource(context);
  return {
    queueId: context.queueId,
    settings: isTrimSuspended ? { ...settings, trim: false } : settings,
    hasCreatedSource: hasCreatedSource(context),
    isTrimStated: isTrimStated(config),
    isTrimSuspended,
    createdAtMs,
    updatedAtMs,
  };
}

export async function describeQueue(queue: Features, tasks: TaskList, metadata: Metadata): Promise<QueueDescription> {
  const { core, trimming } = queue;
  await refreshView(metadata);
  // Ingest some of the backlog first. That drops duplicates and finds delayed jobs, which would otherwise all count as ready.
  await Promise.all([core.intake.lookAhead("show"), core.fairReading.catchUp()]);
  const keptSinceMs = await queue.finished.kept.findOldestEndMs();
  const counts = await countJobs(queue);
  const slowestReader = await trimming.slowestReader.findSlowestReader(trimming.trimmer.activeLags);
  const stalled = tasks.stall ?? core.intake.failure;
  const nodeId = metadata.registration?.nodeId ?? 0;
  return {
    ...infoOf(core.context),
    ...counts,
    ...core.receivers.activity,
    ...(keptSinceMs !== undefined && { keptSinceMs }),
    slowestReader,
    stalled,
    nodeId,
  };
}

/** Returns how many jobs and ids the queue holds in memory. Asking does not count as use, so it keeps no queue in memory. */
export function memoryOf({ core: { context, follower } }: Pick<Features, "core">): QueueMemory {
  return { name: context.queue, source: context.state.config.settings.source, ...follower.early.sizes };
}

/** Counts the jobs in each state. The records that the queue has not ingested count as ready. */
async function countJobs({ core, deadLetters, workflows }: Features): Promise<Counts> {
  const { context, intake } = core;
  const { state, ledger, cluster, view, nowMs } = context;
  await deadLetters.appender.catchUp();
  intake.followView();
  // A job that has died is first an entry in the state `dead`, and then a stored dead letter. It may change from one to the other during
  // the awaits below, and would then be counted twice. So read both numbers now, and cap the later, exact count of letters at the first.
  const storedLettersMax = ledger.count;
  const deadEntryCount = state.entries.dead.size;
  // A segment is one stream of a topic. Once it is sealed, it takes no more records, and this node's view of the metadata has its last
  // offset. So only the other streams' owners are asked for their tails.
  const sealedEndOf = (streamId: number): number | undefined => view.streamById(streamId)?.segment?.seal?.finalOffset;
  const growing = [...state.cursors].filter(([streamId, { kind }]) => kind === "source" && sealedEndOf(streamId) === undefined);
  const [tails, letterCount] = await Promise.all([cluster.tails(growing.map(([streamId]) => streamId)), deadLetters.reader.count()]);
  const dead = Math.min(letterCount, storedLettersMax) + deadEntryCount;
  const retainedJobs = await findRetainedJobs(context);
  const busiestKey = await findBusiestKey(context);
  // Count the records between each cursor and its tail, without those that a cancel will skip or that thinning has removed.
  let unread = 0;
  let hasUnknownTail = false;
  for (const [streamId, cursor] of state.cursors) {
    // A cursor of the kind "letters" reads the dead letters that are being redriven, and has a fixed end.
    const tail = cursor.kind === "letters" ? cursor.end : (sealedEndOf(streamId) ?? tails.get(streamId));
    // The stream's owner has returned an error or no tail, so its unread records are left out.
    if (typeof tail !== "number") {
      hasUnknownTail = true;
      continue;
    }
    const thinnedCount = thinnedCountIn(view.streamById(streamId), cursor.position, tail);
    unread += Math.max(0, state.overrides.countLeft(streamId, cursor.position, tail) - thinnedCount);
  }
  const ingested = state.count(nowMs());
  const { ready, blocked, withheld, reserved } = state.entries.counts;
  // The ready jobs that have no entry are "out of view". These are the unread ones, and delayed jobs that have just become due.
  // `ingested.ready` also counts the entries that wait in the four states below, and the deferred jobs, so those are subtracted.
  const outOfView = ingested.ready + unread - (ready + blocked + withheld + reserved + state.deferred.size);
  const blockedDeferred = countBlockedDeferred(state);
  const { childrenOfDeadParents } = workflows.gate;
  const runnableInView = ready + withheld + reserved + state.deferred.size - blockedDeferred - childrenOfDeadParents;
  const runnable = runnableInView + estimateRunnableOutOfView(core, outOfView);
  const paused = listPauses(state, nowMs(), QUEUE_LISTED_KEYS_MAX);
  const deduplication = {
    deduplicationKeptMs: state.ids.keptMs(state.config.settings.deduplicationMs, intake.ingestedUntilMs),
    forgottenIds: state.ids.forgottenEarly + state.uniques.forgottenEarly,
  };
  return {
    ...ingested,
    ...deduplication,
    ...state.attempts,
    ready: ingested.ready + unread,
    ...(state.isFair && { outOfView }),
    ...(context.memory.isLow && unread > 0 && { estimated: true }),
    ...(hasUnknownTail && { hasUnknownTail }),
    blocked: blocked + blockedDeferred,
    runnable: runnable === 0 && opensKeySoon(core) ? 1 : runnable,
    sleepers: state.entries.sleeperCount,
    sleepersMax: state.sleepersMax,
    unfinishedIds: state.unfinishedIds.size,
    unfinishedIdsMax: state.unfinishedIds.sizeMax,
    dead,
    lost: state.totals.lost,
    ...(state.totals.taken !== undefined && { taken: state.totals.taken }),
    held: retainedJobs,
    busiestKey,
    ...(childrenOfDeadParents > 0 && { childrenOfDeadParents }),
    ...(paused.count > 0 && { pausedKeyCount: paused.count, pausedKeys: paused.keys }),
  };
}

/** Deferred jobs wait for their keys, unless the limit has been removed or the pause has ended. They then only lack their entries. */
function countBlockedDeferred({ entries, deferred }: QueueState): number {
  if (entries.limitsKeys || deferred.size === 0) return deferred.size;
  return entries.keyWindows.pauses.keys().reduce((sum, key) => sum + deferred.countOfKey(key), 0);
}

function opensKeySoon({ context, intake }: Core): boolean {
  const { entries } = context.state;
  if (intake.deferral.hasShortKeys) return true;
  return (
    entries.counts.blocked > 0 && entries.keyWindows.opensBefore(context.nowMs() + KEY_OPENS_SOON_MS, (key) => entries.isKeyBlocked(key))
  );
}

/**
 * Estimates how many of the ready jobs without an entry could run now. The queue has not read their keys.
 *
 * - If no entry is blocked by its key, returns all of them.
 * - Otherwise they probably have the same keys and are blocked too, so it returns 0.
 * - As an exception, it returns 1 if no entry is ready or leased, and the queue has room to read on. Some of the jobs may have other keys,
 *   but only a receive makes the queue read them. With 0, an autoscaler could stop the last worker, and they would never be read.
 */
function estimateRunnableOutOfView({ context, intake }: Core, outOfView: number): number {
  const inView = context.state.entries.counts;
  if (inView.blocked === 0) return outOfView;
  const hasOtherWork = inView.ready + inView.leased > 0;
  return outOfView > 0 && !hasOtherWork && intake.stall === null ? 1 : 0;
}
