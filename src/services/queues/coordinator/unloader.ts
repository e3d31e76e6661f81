/**
 * Ends a queue's coordinator to make room for others, at a moment when that disturbs no request and loses nothing.
 *
 * On a node that is short of memory, `LoadedCoordinators` chooses a queue by `unloadOrder` and `lastUsedMs`, and calls `tryUnload`. The
 * queue then leaves its unstored progress in memory, with the conditions for loading it again (`carryover.ts`).
 */
import { sleep } from "../../../lib/clock.ts";
import { KIB } from "../../../lib/units.ts";
import { LEAVE_MS_MAX, type Unloadable } from "../../coordination/loaded-coordinators.ts";
import type { Core } from "../core/delivery/wiring.ts";
import type { KnownParents } from "../workflows/ancestors/known-parents.ts";
import { type Carryover, packCarryover, type Unloaded, wakeConditionsOf } from "./carryover.ts";
import type { LoadedQueue } from "./load.ts";
import type { TaskList } from "./task-list.ts";
import type { UpkeepProgress } from "./upkeep.ts";

/** The memory that a coordinator takes if its state is empty. */
const COORDINATOR_BYTES = 40 * KIB;
/** A delete takes several calls, which rely on what the earlier ones have told the coordinator. So the queue stays loaded for this long. */
const DELETE_MS_MAX = 60_000;

interface UnloaderDeps {
  readonly loaded: LoadedQueue;
  readonly tasks: TaskList;
  readonly knownParents: KnownParents;
  readonly upkeep: UpkeepProgress;
  readonly end: () => void;
}

export class Unloader implements Unloadable {
  readonly loadMs: number;
  /** Monotonic. */
  readonly #loadedAtMs: number;
  /** The monotonic time at which the latest request began. */
  #lastUsedMs: number;
  /** Until this monotonic time, a delete of the queue is in progress. */
  #deleteExpectedUntilMs = 0;
  /**
   * If a lease is overdue at the load, the load prolongs it by a few seconds, so that its worker can still extend it. This is when that
   * grace period ends, in the cluster's time. It is 0 if no lease was overdue.
   */
  readonly #graceEndMs: number;
  #unloading: Promise<void> | null = null;
  #unloaded: Unloaded | null = null;

  constructor(
    private readonly core: Core,
    private readonly deps: UnloaderDeps,
  ) {
    this.#loadedAtMs = core.context.clock.monotonicMs();
    this.#lastUsedMs = this.#loadedAtMs;
    this.loadMs = deps.loaded.loadMs;
    this.#graceEndMs = deps.loaded.hadOverdueLease ? core.context.state.entries.firstLeaseEndMs : 0;
  }

  get ended(): AbortSignal {
    return this.core.context.ended;
  }

  get lastUsedMs(): number {
    return this.#lastUsedMs;
  }

  get sizeBytes(): number {
    return COORDINATOR_BYTES + this.core.context.state.estimatedBytes + this.core.intake.messages.index.sizeBytes;
  }

  /**
   * The node unloads `first` queues before `last` ones, which have work and would soon be loaded again. `never` holds while the queue is
   * being deleted, while it withholds jobs for a request (which it knows only in memory), and during a grace period.
   */
  get unloadOrder(): Unloadable["unloadOrder"] {
    const { clock, withheld } = this.core.context;
    if (clock.monotonicMs() < this.#deleteExpectedUntilMs || withheld.isActive || this.#hasOverdueLease) return "never";
    return this.deps.tasks.need("memory") ? "last" : "first";
  }

  /**
   * Whether a lease that the load has prolonged has neither been extended nor expired yet. Each load prolongs such a lease again. So if
   * the queue were unloaded now, the lease of a dead worker might never end.
   */
  get #hasOverdueLease(): boolean {
    const { state, nowMs } = this.core.context;
    return nowMs() < this.#graceEndMs && state.entries.firstLeaseEndMs <= this.#graceEndMs;
  }

  /** Resolves when the queue has been unloaded, or has given that up. New receives wait for it. Null unless an unload is pending. */
  get unloading(): Promise<void> | null {
    return this.#unloading;
  }

  /** What the queue has left in memory. It is null unless the coordinator has ended in order to make room. */
  get unloaded(): Unloaded | null {
    return this.#unloaded;
  }

  /** Keeps the queue in memory during a request, and returns its result. */
  during<Result>(request: Promise<Result>): Promise<Result> {
    const { clock, work } = this.core.context;
    this.#lastUsedMs = clock.monotonicMs();
    return work.during(request);
  }

  expectDelete(): void {
    this.#deleteExpectedUntilMs = this.core.context.clock.monotonicMs() + DELETE_MS_MAX;
  }

  /**
   * Ends the coordinator if nothing is in progress. Otherwise it holds new receives back for a while, so that a later attempt can succeed.
   */
  tryUnload(): void {
    const { context, limiter } = this.core;
    if (this.ended.aborted) return;
    this.deps.tasks.runAll("expectUnload");
    // If no request or background work is running, start to write whatever is still only in memory.
    if (context.work.isZero) {
      context.react();
      limiter.storeWindow();
      context.write();
    }
    // `wakeConditionsOf` first applies any trims and deletes of the source. That may change the state, so `#canUnloadNow` is checked again.
    const wake = this.#canUnloadNow ? wakeConditionsOf(this.core, this.deps.tasks, this.deps.upkeep) : null;
    if (wake !== null && this.#canUnloadNow) {
      this.#unloaded = { wake, carryover: packCarryover(this.#carryover()) };
      this.deps.end();
      return;
    }
    this.#unloading ??= sleep(context.clock, LEAVE_MS_MAX, this.ended).then(() => {
      this.#unloading = null;
    });
  }

  /**
   * Ends a coordinator that was loaded only for a brief look, without waiting until it counts as idle. As after an idle one, nothing stays
   * in memory. It does nothing if the queue has a worker or any work.
   */
  endIfLoadedWithin(withinMs: number): void {
    const { context, receivers } = this.core;
    const isJustLoaded = context.clock.monotonicMs() - this.#loadedAtMs <= withinMs;
    const isNeeded = receivers.activity.lastReceiveAtMs !== null || this.unloadOrder !== "first" || this.deps.tasks.some("isRunning");
    if (isJustLoaded && !isNeeded && this.#canUnloadNow) this.deps.end();
  }

  get #canUnloadNow(): boolean {
    const { log } = this.deps.loaded;
    const { work, state } = this.core.context;
    const isStored = !state.hasChanges && log.isDurableBefore(log.tail) && !log.isWritingSnapshot;
    return work.isZero && isStored && !this.deps.tasks.some("preventsUnload");
  }

  #carryover(): Carryover {
    const { context, receivers } = this.core;
    return {
      clockOffsetMs: this.deps.loaded.time.offsetMs,
      snapshots: this.deps.loaded.log.snapshotProgress,
      upkeep: this.deps.upkeep,
      activity: receivers.workers,
      loggedWarnings: context.warnings.logged,
      largestRecordBytes: context.records.largestBytes,
      knownParents: this.deps.knownParents.pack(),
      tasks: this.deps.tasks.save(),
    };
  }
}
