/**
 * The space on a node's disks. Writers ask here first, so that new data stops while there is still space to delete old data (`budget.ts`).
 * Whatever is not on a local disk has no limit.
 */

import { BACKLOG_BYTES_DEFAULT } from "../../domain/limits.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { MIB } from "../../lib/units.ts";
import { NO_DEMAND, type SpaceDemand, type WritePurpose } from "./budget.ts";
import type { Disk, DiskContent, DiskUsage } from "./disk.ts";
import { DiskAccount, type DiskStats } from "./disk-account.ts";

/** With this much free space, the reserve is written only after the delay, so that a short-lived node never pays for it. */
const AMPLE_BYTES = 1024 * MIB;
export const RESERVE_DELAY_MS = 30_000;
/** With less free space than this, a starting node releases its whole reserve, because it may have a full backlog to upload. */
const START_BYTES = 2 * BACKLOG_BYTES_DEFAULT;

export interface DiskSpaceDeps {
  readonly disks: readonly Disk[];
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

export interface PlannedWrite {
  readonly content: DiskContent;
  readonly purpose: WritePurpose;
  readonly bytes: number;
}

/** Whether the error rejects a write for lack of disk space. Only an operator or retention ends that, so waiting for it is futile. */
export function isDiskFull(error: unknown): boolean {
  return isPicoError(error, "unavailable") && error.details.disk !== undefined;
}

export class DiskSpace {
  readonly #clock: DiskSpaceDeps["clock"];
  readonly #accounts: readonly DiskAccount[];
  readonly #byContent: Partial<Record<DiskContent, DiskAccount>> = {};
  #demand = (): SpaceDemand => NO_DEMAND;
  /** Monotonic time, or null while the node is starting. */
  #startedMs: number | null = null;
  #isClosed = false;

  constructor({ disks, clock, log }: DiskSpaceDeps) {
    this.#clock = clock;
    const demand = () => this.#demand();
    const limitReserve = (usage: DiskUsage, plannedBytes: number) => this.#limitReserve(usage, plannedBytes);
    this.#accounts = disks.map((disk) => new DiskAccount({ disk, log, demand, limitReserve }));
    for (const account of this.#accounts) for (const content of account.disk.contents) this.#byContent[content] = account;
  }

  get hasDisks(): boolean {
    return this.#accounts.length > 0;
  }

  get stats(): readonly DiskStats[] {
    return this.#accounts.flatMap(({ stats }) => stats ?? []);
  }

  get isRejectingAppends(): boolean {
    return this.#accounts.some(({ isRejectingAppends }) => isRejectingAppends);
  }

  /** Whether the disk is nearly full, so that garbage must be removed without the usual delays. */
  isLow(content: DiskContent): boolean {
    return this.#byContent[content]?.isLow ?? false;
  }

  isOnOneDisk(content: DiskContent, other: DiskContent): boolean {
    return this.#byContent[content]?.disk.contents.has(other) ?? false;
  }

  allowedBytes(content: DiskContent, purpose: WritePurpose): number {
    return this.#byContent[content]?.allowedBytes(purpose) ?? Number.POSITIVE_INFINITY;
  }

  /** The largest upload or merged object that suits the disk. */
  objectBytesMax(content: DiskContent): number {
    return this.#byContent[content]?.objectBytesMax ?? Number.POSITIVE_INFINITY;
  }

  /** Call once the node has recovered its WAL. From then on, each refresh also fills the reserves. */
  start(demand: () => SpaceDemand): void {
    this.#demand = demand;
    this.#startedMs ??= this.#clock.monotonicMs();
  }

  /** Measures the disks and resizes their reserves. Call it regularly, and after a write has found a disk full. Never rejects. */
  async refresh(): Promise<void> {
    await Promise.all(this.#accounts.map((account) => account.refresh()));
  }

  /** Leaves the reserves in place, for the next start. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#accounts.map((account) => account.whenIdle()));
  }

  /** Throws `unavailable` unless the append fits into the WAL now, and into a data object later. */
  checkAppend(purpose: WritePurpose, bytes: number): void {
    for (const account of this.#accounts) {
      if (account.appendCopies > 0 && !account.fits(purpose, bytes * account.appendCopies)) throw account.rejection();
    }
  }

  noteAppend(bytes: number): void {
    for (const account of this.#accounts) account.spend(bytes * account.appendCopies);
  }

  /** Counts bytes that were written without asking. */
  noteWritten(content: DiskContent, bytes: number): void {
    this.#byContent[content]?.spend(bytes);
  }

  /** The error for a client whose request failed because that disk is full. Null if the content is not on a disk. */
  rejection(content: DiskContent): PicoError | null {
    return this.#byContent[content]?.rejection() ?? null;
  }

  /** Throws `unavailable` while the node is starting on a full disk. It owns no streams yet, so deleting them is no remedy. */
  checkStart(): void {
    if (this.#startedMs !== null) return;
    const path = this.#accounts.find((account) => account.allowedBytes("data") <= 0 && account.holdsReserve)?.disk.path;
    if (path === undefined) return;
    const message = `this node is still starting, and the disk of ${path} is full; if this lasts, free or add disk space`;
    throw new PicoError("unavailable", message, { retryAfterSeconds: 1, subcode: "overloaded", disk: path });
  }

  /** Throws `unavailable` if the write would not fit now. */
  check({ content, purpose, bytes }: PlannedWrite): void {
    const account = this.#byContent[content];
    if (account?.fits(purpose, bytes) === false) throw account.rejection();
  }

  /**
   * Keeps the space from other writers while `run` writes, and takes it from the reserve if necessary. A long write reports its progress,
   * so that its bytes are not counted twice. Throws `unavailable` if the write does not fit.
   */
  async write<Result>(planned: PlannedWrite, run: (onWritten: (bytes: number) => void) => Promise<Result>): Promise<Result> {
    const account = this.#byContent[planned.content];
    if (account === undefined) return run(() => {});
    this.check(planned);
    let leftBytes = planned.bytes;
    const onWritten = (bytes: number): void => {
      const claimedBytes = Math.min(bytes, leftBytes);
      leftBytes -= claimedBytes;
      account.claim(-claimedBytes);
      account.spend(claimedBytes);
    };
    account.claim(leftBytes);
    try {
      if (!account.coversClaims) await account.refresh();
      return await run(onWritten);
    } finally {
      onWritten(leftBytes);
    }
  }

  #limitReserve({ freeBytes, reserveBytes }: DiskUsage, plannedBytes: number): number {
    if (this.#isClosed) return reserveBytes;
    if (this.#startedMs === null) return freeBytes < START_BYTES ? 0 : reserveBytes;
    if (freeBytes < AMPLE_BYTES) return plannedBytes;
    const isYoung = this.#clock.monotonicMs() - this.#startedMs < RESERVE_DELAY_MS;
    // Shrinking would gain nothing here, and another node that shares the directory may want the larger size.
    return isYoung ? reserveBytes : Math.max(reserveBytes, plannedBytes);
  }
}
