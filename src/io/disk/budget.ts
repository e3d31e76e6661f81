/**
 * Divides the unused space of one disk, which is its free space and its reserve. Pure functions.
 *
 * ```
 *  0 ─── margin ───┬─── rewrite ───┬── slack ──┬── backlog ──┬── available for new data ──▶
 *  └──── held in the reserve ──────┘
 * ```
 *
 * - The *margin* is for the small writes that must never fail: commands, markers, the state of queues and groups, and a restart.
 * - Deleted records free their space only once the rest of their object has been copied. The *rewrite* space holds that copy.
 * - The *slack* stays free, so that small writes need not wait for the reserve to shrink.
 * - The backlog takes its size in the WAL, and again when it is uploaded.
 */

import { OBJECT_BYTES_TARGET } from "../../domain/limits.ts";
import { MIB } from "../../lib/units.ts";
import type { DiskContent, DiskUsage } from "./disk.ts";

const MARGIN_BYTES = 16 * MIB;
/** Only a disk below 128 MiB gets a smaller margin. */
const MARGIN_SHARE_MAX = 1 / 8;
/** A stream's part of a metadata snapshot, which SQLite writes twice. */
const SNAPSHOT_BYTES_PER_STREAM = 256;
/** An upload or a merged object takes at most this share of the available space. */
const OBJECT_SHARE_MAX = 1 / 16;

/** What a write is for. Each purpose may use space that the ones before it must leave. */
export type WritePurpose =
  /** Records, payloads and exported files. */
  | "data"
  /** Small additions that consumers depend on: new streams, the results of jobs, dead letters and the metadata of tables. */
  | "progress"
  /** Merges and compaction, which free more than they write. */
  | "rewrite"
  /** The state of queues, groups and transactions, and closes. It leaves only the space for commands and markers. */
  | "state";

/** What the node has stored, as far as it decides how much space to hold back, and what frees it. */
export interface SpaceDemand {
  readonly backlogBytes: number;
  /** The part of the backlog that is not in the WAL yet, so that no measurement shows it. */
  readonly undurableBytes: number;
  /** The largest backlog since the node started. */
  readonly peakBacklogBytes: number;
  readonly largestObjectBytes: number;
  readonly streamCount: number;
  readonly isGcHeld: boolean;
  /** Whether trimmed records are kept for an export. It is only looked up while space is low. */
  readonly hasUnexportedTrims: boolean;
}

export const NO_DEMAND: SpaceDemand = {
  backlogBytes: 0,
  undurableBytes: 0,
  peakBacklogBytes: 0,
  largestObjectBytes: 0,
  streamCount: 0,
  isGcHeld: false,
  hasUnexportedTrims: false,
};

export interface DiskBudget {
  /** How much each purpose may write. Negative if more than that must be freed first. */
  readonly allowedBytes: Readonly<Record<WritePurpose, number>>;
  readonly slackBytes: number;
  /** The size of a complete reserve. */
  readonly reserveBytes: number;
  /** The largest upload or merged object that suits the disk. */
  readonly objectBytesMax: number;
}

export function planBudget(contents: ReadonlySet<DiskContent>, usage: DiskUsage, demand: SpaceDemand): DiskBudget {
  const marginBytes = Math.min(MARGIN_BYTES, Math.floor(usage.totalBytes * MARGIN_SHARE_MAX));
  const slackBytes = Math.floor(marginBytes / 4);
  const unusedBytes = usage.freeBytes + usage.reserveBytes;
  // If another program fills the disk, the same space first takes the upload of the backlog.
  const uploadBytes = Math.min(demand.peakBacklogBytes, unusedBytes * OBJECT_SHARE_MAX);
  const objectBytes = contents.has("objects") ? Math.min(OBJECT_BYTES_TARGET, Math.max(demand.largestObjectBytes, uploadBytes)) : 0;
  const snapshotBytes = contents.has("metadata") ? demand.streamCount * SNAPSHOT_BYTES_PER_STREAM : 0;
  // Rounded, so that the reserve is not resized after every append.
  const rewriteBytes = Math.round((objectBytes + snapshotBytes) / slackBytes) * slackBytes;
  const walBytes = contents.has("wal") ? demand.undurableBytes : 0;
  const leftBytes = unusedBytes - walBytes - (contents.has("objects") ? demand.backlogBytes : 0);
  const data = leftBytes - marginBytes - rewriteBytes - slackBytes;
  return {
    allowedBytes: {
      data,
      progress: leftBytes - marginBytes / 2 - rewriteBytes,
      // Under a GC hold a rewrite frees nothing, because its inputs stay.
      rewrite: demand.isGcHeld ? data : leftBytes - marginBytes / 4,
      state: leftBytes - marginBytes / 16,
    },
    slackBytes,
    reserveBytes: marginBytes + rewriteBytes,
    objectBytesMax: Math.floor(Math.max(slackBytes / 4, data * OBJECT_SHARE_MAX)),
  };
}

/**
 * Returns the size of the reserve that leaves the slack and `neededBytes` free. The last of it is released by halves, because the program
 * that filled the disk may take whatever is released.
 */
export function planReserve(budget: DiskBudget, usage: DiskUsage, neededBytes: number): number {
  const spareBytes = Math.max(0, usage.freeBytes + usage.reserveBytes - neededBytes);
  const slackBytes = Math.min(budget.slackBytes, spareBytes / 2);
  const sizeBytes = Math.min(budget.reserveBytes, Math.floor(spareBytes - slackBytes));
  const isNearEnough = sizeBytes < budget.reserveBytes && Math.abs(sizeBytes - usage.reserveBytes) < slackBytes / 4;
  return isNearEnough ? usage.reserveBytes : sizeBytes;
}
