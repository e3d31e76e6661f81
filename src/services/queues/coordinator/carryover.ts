/**
 * What a queue leaves in memory when it is unloaded to make room: the progress that its next coordinator continues from, and the
 * conditions under which it must be loaded again.
 *
 * None of this is stored, and after a crash or a move to another node, a queue starts without it. But on a node that is short of memory, a
 * queue may be unloaded every few seconds. If it started afresh each time, it would never finish the work that takes longer than that.
 */
import { deserialize, serialize } from "bun:jsc";
import type { SnapshotProgress } from "../../coordination/state-log.ts";
import type { ReadPart } from "../../topics/segments/messages.ts";
import type { WorkerActivity } from "../core/delivery/receivers.ts";
import type { Core } from "../core/delivery/wiring.ts";
import type { Warning } from "../core/warnings.ts";
import type { TaskList } from "./task-list.ts";
import { UPKEEP_MS, type UpkeepProgress } from "./upkeep.ts";

/**
 * An unloaded queue that needs its periodic work (`upkeep.ts`) is loaded for it after this long. That is longer than `UPKEEP_MS`, because
 * each run costs a load.
 */
const UNLOADED_UPKEEP_MS = 60_000;

/** What the queue's next coordinator continues from. Apart from `activity`, it is serialized, and so must be plain data. */
export interface Carryover {
  /** The cluster's time minus the monotonic time. A change in it shows that the clock was stepped meanwhile (`queue-time.ts`). */
  readonly clockOffsetMs: number;
  /** How much has been written since the last snapshot, which decides when the next is due. */
  readonly snapshots: SnapshotProgress;
  /** What the periodic background work remembers between its runs (`upkeep.ts`). */
  readonly upkeep: UpkeepProgress;
  /** When workers last asked for jobs. Receives update it while the queue is unloaded. */
  readonly activity: WorkerActivity;
  /** The warnings that the queue has logged already, so that a load does not repeat them. */
  readonly loggedWarnings: readonly Warning[];
  readonly largestRecordBytes: number | null;
  /** What the queue has learned about the parents of its child jobs, as `KnownParents.pack` encodes it. */
  readonly knownParents: string;
  /** What each task has saved, in the order of the tasks. */
  readonly tasks: readonly unknown[];
}

/**
 * The form that a carryover has while its queue is unloaded. A carryover consists of dozens of small objects. With thousands of queues,
 * those would be scattered over the memory pages that the coordinators have freed, and keep the pages from being returned to the system.
 */
export interface PackedCarryover extends Pick<Carryover, "clockOffsetMs" | "activity" | "knownParents"> {
  /** The other members, serialized. It is a string because a buffer takes several objects. */
  readonly rest: string;
}

export function packCarryover({ clockOffsetMs, activity, knownParents, ...rest }: Carryover): PackedCarryover {
  return { clockOffsetMs, activity, knownParents, rest: serialize(rest, { binaryType: "nodebuffer" }).toString("latin1") };
}

export function unpackCarryover({ rest, ...unpacked }: PackedCarryover): Carryover {
  return { ...deserialize(Buffer.from(rest, "latin1")), ...unpacked };
}

/** When the queue must be loaded again. The times are monotonic, and infinite for never. */
export interface WakeConditions {
  /** For work that must be on time, such as sending a scheduled job or expiring a lease. */
  readonly dueAtMs: number;
  /** For the periodic work. */
  readonly upkeepAtMs: number;
  /** When a job may become ready without any new send, as at the end of a backoff. The queue is loaded then only if a worker waits. */
  readonly readyAtMs: number;
  /** Where the queue would read next in each stream of its source. If a worker waits, an append there loads the queue. */
  readonly positions: readonly ReadPart[];
}

export interface Unloaded {
  readonly carryover: PackedCarryover;
  readonly wake: WakeConditions;
}

export function wakeConditionsOf(core: Core, tasks: TaskList, upkeep: UpkeepProgress): WakeConditions {
  const { context, intake, limiter } = core;
  const nowMs = context.nowMs();
  const monotonicMs = context.clock.monotonicMs();
  return {
    dueAtMs: monotonicMs + tasks.dueWhileUnloaded(nowMs),
    upkeepAtMs: tasks.needUpkeepWhileUnloaded(upkeep.hasChanged) ? monotonicMs + UNLOADED_UPKEEP_MS : Number.POSITIVE_INFINITY,
    // `nextReadyAtMs` is in the cluster's time, so convert it to the monotonic time.
    readyAtMs: monotonicMs + nextReadyAtMs(core, nowMs) - nowMs,
    // No append can bring a job while a limit forbids deliveries, or while the queue has no room for jobs (`intake.positions` is null).
    // Without room, only a message can, by waking its taker.
    positions: limiter.isReached ? [] : (intake.positions ?? intake.messages.positions),
  };
}

/** Returns the earliest time at which a receive could get a job, if no new job is appended. */
function nextReadyAtMs({ context: { state }, intake, limiter }: Core, nowMs: number): number {
  if (state.entries.availableTo({ max: 1, isolatesSuspects: false }) > 0) return nowMs;
  // Wait for the rate limit. A pause or a limit of concurrency ends only with a request or an expired lease, and both load the queue
  // anyway.
  if (limiter.isReached) return limiter.nextDueAtMs;
  if (intake.deferral.hasShortKeys) return nowMs;
  // Delayed jobs without entries are kept in blocks, and are normally ingested when the next block is due. But nothing tells an unloaded
  // queue about the end of these two waits, so it looks again after `UPKEEP_MS`:
  // - It has no room for its backlog, and no due block that it could ingest. Other queues may free some memory.
  // - It withholds child jobs from delivery, until it learns that they may start.
  const lacksRoom = intake.positions === null;
  const ingestAtMs = lacksRoom && !intake.hasDueBlocks ? nowMs + UPKEEP_MS : state.blocks.nextDueAtMs;
  const recheckAtMs = state.entries.counts.withheld > 0 ? nowMs + UPKEEP_MS : Number.POSITIVE_INFINITY;
  return Math.min(state.entries.nextDueAtMs, ingestAtMs, recheckAtMs);
}
