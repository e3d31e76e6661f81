/**
 * Keeps the budget of one disk current, and its reserve at the planned size.
 *
 * Invariants:
 * - Whatever was admitted since the last measurement began counts as written, so a burst cannot outrun the measurements.
 * - Measurements and changes of the reserve never overlap.
 * - A disk that cannot be measured rejects nothing.
 */
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { MIB } from "../../lib/units.ts";
import { type DiskBudget, NO_DEMAND, planBudget, planReserve, type SpaceDemand, type WritePurpose } from "./budget.ts";
import type { Disk, DiskUsage } from "./disk.ts";
import { describeRemedy } from "./remedy.ts";

/** The reserve grows by this much between two measurements. */
const RESERVE_STEP_BYTES = 16 * MIB;
/** Space is low once less than this many reserves are available. */
const LOW_RESERVES = 4;

/** For operators. */
export interface DiskStats extends DiskUsage {
  readonly path: string;
  /** The free space that new data may still use. */
  readonly availableBytes: number;
  readonly isRejectingAppends: boolean;
}

export interface DiskAccountDeps {
  readonly disk: Disk;
  readonly log: Logger;
  readonly demand: () => SpaceDemand;
  /** Returns the size that the reserve may have now, given the planned one. */
  readonly limitReserve: (usage: DiskUsage, plannedBytes: number) => number;
}

export class DiskAccount {
  readonly disk: Disk;
  /** How often an appended byte is written to this disk. It is 0 if appends cannot leave the disk stuck: a WAL alone is reused. */
  readonly appendCopies: number;
  #measured: { readonly usage: DiskUsage; readonly budget: DiskBudget } | null = null;
  /** Written or admitted since the last measurement began. */
  #spentBytes = 0;
  /** What the writes in progress have yet to write. */
  #claimedBytes = 0;
  /** As of the last measurement. */
  #demand = NO_DEMAND;
  #isFull = false;
  #isFailing = false;
  #lastRefresh: Promise<void> = Promise.resolve();
  /** A refresh that has not begun, which all callers share. */
  #nextRefresh: Promise<void> | null = null;

  constructor(private readonly deps: DiskAccountDeps) {
    this.disk = deps.disk;
    const { contents } = deps.disk;
    if (contents.has("objects")) this.appendCopies = contents.has("wal") ? 2 : 1;
    else this.appendCopies = contents.has("wal") && contents.has("metadata") ? 1 : 0;
  }

  get stats(): DiskStats | null {
    if (this.#measured === null) return null;
    const availableBytes = Math.max(0, this.allowedBytes("data"));
    return { path: this.disk.path, ...this.#measured.usage, availableBytes, isRejectingAppends: this.isRejectingAppends };
  }

  get isRejectingAppends(): boolean {
    return this.appendCopies > 0 && this.allowedBytes("data") <= 0;
  }

  /** A disk with only exported files has none: its directory belongs to the user, and the node works without it. */
  get holdsReserve(): boolean {
    return [...this.disk.contents].some((content) => content !== "files");
  }

  get isLow(): boolean {
    return this.allowedBytes("data") < (this.#measured?.budget.reserveBytes ?? 0) * LOW_RESERVES;
  }

  get objectBytesMax(): number {
    return this.#measured?.budget.objectBytesMax ?? Number.POSITIVE_INFINITY;
  }

  allowedBytes(purpose: WritePurpose): number {
    if (this.#measured === null) return Number.POSITIVE_INFINITY;
    if (purpose === "data" && this.#isFull) return 0;
    // A rewrite in progress may be both claimed and measured, and it has left the space for state anyway.
    const claimedBytes = purpose === "state" ? 0 : this.#claimedBytes;
    return this.#measured.budget.allowedBytes[purpose] - this.#spentBytes - claimedBytes;
  }

  /** The last write of data may reach into the slack. Otherwise a disk would reject ordinary appends without ever being reported as full. */
  fits(purpose: WritePurpose, bytes: number): boolean {
    const allowedBytes = this.allowedBytes(purpose);
    const slackBytes = purpose === "data" ? (this.#measured?.budget.slackBytes ?? 0) : 0;
    return allowedBytes > 0 && bytes <= allowedBytes + slackBytes;
  }

  /** Whether the free space holds all claims without the reserve. */
  get coversClaims(): boolean {
    return this.allowedBytes("data") > 0;
  }

  /** A negative number gives a claim back. */
  claim(bytes: number): void {
    this.#claimedBytes += bytes;
  }

  spend(bytes: number): void {
    this.#spentBytes += bytes;
    if (this.#spentBytes >= this.objectBytesMax / 2) void this.refresh();
  }

  /** The error for a write that does not fit. */
  rejection(): PicoError {
    const { path } = this.disk;
    return new PicoError("unavailable", `the disk of ${path} is too full for this write; ${this.#remedy}`, {
      retryAfterSeconds: 1,
      subcode: "overloaded",
      disk: path,
    });
  }

  get #remedy(): string {
    return describeRemedy(this.disk.contents, this.#demand);
  }

  /** Resolves after a measurement that began after this call, and after the change of the reserve that follows from it. */
  refresh(): Promise<void> {
    if (this.#nextRefresh !== null) return this.#nextRefresh;
    this.#nextRefresh = this.#lastRefresh.then(() => {
      this.#nextRefresh = null;
      return this.#tryRefresh();
    });
    this.#lastRefresh = this.#nextRefresh;
    return this.#nextRefresh;
  }

  whenIdle(): Promise<void> {
    return this.#lastRefresh;
  }

  async #tryRefresh(): Promise<void> {
    try {
      await this.#measureAndResize();
      this.#isFailing = false;
    } catch (error) {
      // Another writer took the space first, which the next measurement shows.
      if (isPicoError(error, "storage_full")) return;
      if (!this.#isFailing) this.deps.log.warn("failed to measure or reserve disk space; retrying", { disk: this.disk.path, error });
      this.#isFailing = true;
    }
  }

  async #measureAndResize(): Promise<void> {
    const { disk, limitReserve } = this.deps;
    const demand = this.deps.demand();
    const spentBytes = this.#spentBytes;
    const usage = await disk.measure().catch((error: unknown) => {
      this.#measured = null;
      throw error;
    });
    this.#spentBytes -= spentBytes;
    if (usage === null) {
      this.#measured = null;
      return;
    }
    const budget = planBudget(disk.contents, usage, demand);
    this.#measured = { usage, budget };
    this.#demand = demand;
    this.#noteFullness(budget);
    if (!this.holdsReserve) return;
    const neededBytes = this.#claimedBytes + demand.backlogBytes * this.appendCopies;
    const plannedBytes = limitReserve(usage, planReserve(budget, usage, neededBytes));
    const reserveBytes = Math.min(plannedBytes, usage.reserveBytes + RESERVE_STEP_BYTES);
    if (reserveBytes === usage.reserveBytes) return;
    await disk.resizeReserve(reserveBytes);
    this.#measured = { usage: { ...usage, reserveBytes, freeBytes: usage.freeBytes + usage.reserveBytes - reserveBytes }, budget };
  }

  /** A full disk stays full until a useful amount is available, so that it does not change state with every upload. */
  #noteFullness({ allowedBytes, slackBytes }: DiskBudget): void {
    const { log, disk } = this.deps;
    const isFull = allowedBytes.data <= (this.#isFull ? slackBytes : 0);
    if (isFull === this.#isFull) return;
    this.#isFull = isFull;
    if (isFull) log.warn("the disk is full", { disk: disk.path, remedy: this.#remedy });
    else log.info("the disk is no longer full", { disk: disk.path });
  }
}
