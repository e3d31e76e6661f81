/**
 * Frees the storage of finished jobs. It trims the settled messages from a queue's source, and the redriven or purged letters from the
 * queue's own stream of dead letters. `trim-points.ts` says how far. This file trims, and stores which readers the queue is waiting for.
 */
import type { Logger } from "../../../lib/telemetry/log.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { streamsOf } from "../../cluster/units.ts";
import { ownsDeadLetters } from "../letters/owned-streams.ts";
import type { Floors, QueueContext } from "../messages/context.ts";
import { queueOfStream, queueStreamName } from "../queue-service.ts";
import { activeHoldsOf, changeOfHolds, type Hold, holdsOf } from "./hold-format.ts";
import { findTrimPoints, type TrimPointDeps } from "./trim-points.ts";

export interface TrimmerDeps extends TrimPointDeps {
  readonly log: Logger;
}

/** Resolves once the settlements behind the floors are durable. Until then a crash could bring a job back, which would need its record. */
export async function durableFloors({ state, store }: QueueContext): Promise<Floors> {
  const floors = Array.from(state.cursors.keys(), (streamId) => [streamId, state.floorOf(streamId)] as const);
  await store();
  return floors;
}

/** Whether the queue trims, and some records below its cursors are still stored. It is cheap, and does not check that they are settled. */
export function mayNeedTrim({ state, view }: QueueContext): boolean {
  if (!state.config.settings.trim) return false;
  return state.cursors.entries().some(([streamId, { position }]) => position > (view.streamById(streamId)?.startOffset ?? 0));
}

/**
 * Trims as far as is allowed now. Resolves with `repeat` if the readers could not be asked. No hold then shows that a trim is pending, so
 * the queue must stay in memory and try again.
 *
 * A trim is a command, so this fails or waits while the database is down. Run it in the background, where that delays no job.
 */
export async function trimSettled(context: QueueContext, deps: TrimmerDeps): Promise<"done" | "repeat"> {
  const { state, view, cluster, queueId } = context;
  const { source, deadLetters } = state.config.settings;
  if (deps.metadata.isRetentionPaused) return "done";
  const floors = mayNeedTrim(context) ? await durableFloors(context) : [];
  const stored = holdsOf(view.streamById(queueId));
  const current: Hold[] = [];
  let hasAskedAll = true;
  for (const name of [source, deadLetters]) {
    const previous = stored.filter(({ stream }) => stream === name);
    const canTrim = hasSettledRecords(context, name, floors) && (name === source || (await ownsDeadLetters(context)));
    if (!canTrim) {
      // No reader holds anything back, but the queue must remember the ones that it has passed over.
      current.push(...previous.filter(({ isPassedOver }) => isPassedOver));
      continue;
    }
    const { offsets, holds } = await findTrimPoints(context, deps, name, floors);
    const due = [...offsets].filter(([streamId, offset]) => offset > (view.streamById(streamId)?.startOffset ?? offset));
    await Promise.all(due.map(([streamId, offset]) => cluster.trim(streamId, offset)));
    if (holds === null) hasAskedAll = false;
    else logPassedOver(context, deps, previous, holds);
    current.push(...(holds ?? previous));
  }
  await storeHolds(context, deps, stored, current);
  return hasAskedAll ? "done" : "repeat";
}

function hasSettledRecords({ view }: QueueContext, name: string, floors: Floors): boolean {
  const byStreamId = new Map(floors);
  return streamsOf(view, name).some(({ streamId, startOffset }) => (byStreamId.get(streamId) ?? 0) > startOffset);
}

function logPassedOver({ queue }: QueueContext, { log, readers }: TrimmerDeps, before: readonly Hold[], after: readonly Hold[]): void {
  const loggedIds = new Set(before.filter(({ isPassedOver }) => isPassedOver).map(({ readerId }) => readerId));
  for (const { readerId, stream, sinceMs, isPassedOver } of after) {
    const reader = isPassedOver && !loggedIds.has(readerId) ? readers.nameOf(readerId) : null;
    if (reader === null) continue;
    const fields = { queue, stream, [reader.kind]: reader.name, behindSince: new Date(sinceMs).toISOString() };
    log.warn("a queue stopped keeping records for a reader that has made no progress for 7 days; restart the reader, or delete it", fields);
  }
}

/** Like a purge, a delete of the queue does not wait for readers. This names those that had not read the finished jobs of a deleted stream. */
export function logUnreadAtDelete(
  { log, readers }: Pick<TrimmerDeps, "log" | "readers">,
  queue: StreamEntry,
  deletedNames: readonly string[],
): void {
  for (const { readerId, stream } of activeHoldsOf(queue)) {
    const reader = deletedNames.includes(stream) ? readers.nameOf(readerId) : null;
    if (reader === null) continue;
    const fields = { queue: queueOfStream(queue.name), stream, [reader.kind]: reader.name };
    log.warn("a queue was deleted with records that a reader had not read; keepSource would have kept them", fields);
  }
}

async function storeHolds(
  context: QueueContext,
  { metadata }: TrimmerDeps,
  before: readonly Hold[],
  after: readonly Hold[],
): Promise<void> {
  const { clock, queue, queueId, ended } = context;
  const options = changeOfHolds(before, after);
  if (options === null || ended.aborted) return;
  // The command is rejected only if the queue has been deleted meanwhile, and then needs no holds.
  await awaitOutcome(clock, metadata.propose({ type: "set_options", scopeId: queueId, options, retention: {} }), queueStreamName(queue));
}
