/** Decides which snapshots of a table expire, which manifests are merged, and when a day's small files are. */
import { MIB } from "../../../lib/units.ts";
import { DAY_MS } from "../formats/paths.ts";
import { liveFileCount, type ManifestFile } from "./manifest-list.ts";
import type { Snapshot, TableVersion } from "./table-metadata.ts";

/** A snapshot stays for this long after the next one, for the queries that are reading it. */
const SNAPSHOT_KEPT_MS = 6 * 3_600_000;
/** How long an idle table's current snapshot may be something other than an append. */
const SUCCESSOR_DELAY_MS = 10 * 60_000;
/** This many manifests of a similar size become one, so each entry is rewritten at most three times. */
const MANIFESTS_PER_MERGE = 8;
const FULL_MANIFEST_FILES = MANIFESTS_PER_MERGE ** 3;
/** Each metadata file lists all retained snapshots, so only a reader that has just found its name needs an older one. */
export const VERSIONS_KEPT = 10;
export const SMALL_FILE_BYTES = 8 * MIB;
export const MERGE_FILES_MAX = 5000;

/** The simulator lowers these. */
export interface UpkeepLimits {
  readonly snapshotsMax: number;
  /** A day is finished once this much of it has passed, and it has then got no file for `dayQuietMs`. A retention counts days of this length. */
  readonly openDayMs: number;
  readonly dayQuietMs: number;
}

export const UPKEEP_LIMITS: UpkeepLimits = { snapshotsMax: 100, openDayMs: DAY_MS, dayQuietMs: 10 * 60_000 };

export function retainedSnapshots(snapshots: readonly Snapshot[], nowMs: number, snapshotsMax: number): readonly Snapshot[] {
  const isKept = (_: Snapshot, at: number): boolean => nowMs < (snapshots[at + 1]?.["timestamp-ms"] ?? nowMs) + SNAPSHOT_KEPT_MS;
  return snapshots.filter(isKept).slice(-snapshotsMax);
}

/** Commits expire snapshots as they go. Returns when a table without commits needs one for that alone, or for `needsSuccessor`. */
export function expiryAtMs({ snapshots }: TableVersion): number {
  const current = snapshots.at(-1);
  if (current === undefined) return Number.POSITIVE_INFINITY;
  if (current.summary.operation !== "append") return current["timestamp-ms"] + SUCCESSOR_DELAY_MS;
  return snapshots.length > 1 ? current["timestamp-ms"] + SNAPSHOT_KEPT_MS : Number.POSITIVE_INFINITY;
}

/**
 * Returns whether a table without new rows needs an empty append after its current snapshot. There are two reasons:
 *
 * - The files that a snapshot has removed are deleted when it expires, which takes a later snapshot.
 * - Spark's streaming read moves on only to an append. It would stay at the last one, and fail once that has expired.
 */
export function needsSuccessor(current: Snapshot, nowMs: number): boolean {
  return current.summary.operation !== "append" && nowMs >= current["timestamp-ms"] + SUCCESSOR_DELAY_MS;
}

/** Returns the day that is finished first, which may be in the future. Null if every day is merged. */
export function nextDayToMerge(
  { unmergedDays }: TableVersion,
  limits: UpkeepLimits,
): { readonly day: number; readonly atMs: number } | null {
  const days = Object.entries(unmergedDays).map(([day, addedAtMs]) => ({
    day: Number(day),
    atMs: Math.max(Number(day) * DAY_MS + limits.openDayMs, addedAtMs) + limits.dayQuietMs,
  }));
  return days.sort((left, right) => left.atMs - right.atMs)[0] ?? null;
}

/** Returns groups of manifests, each of which should become one. */
export function manifestsToMerge(manifests: readonly ManifestFile[]): ManifestFile[][] {
  const small = manifests.filter((manifest) => liveFileCount(manifest) < FULL_MANIFEST_FILES);
  const tiers = Map.groupBy(small, (manifest) => liveFileCount(manifest).toString(MANIFESTS_PER_MERGE).length);
  return [...tiers.values()].filter(({ length }) => length >= MANIFESTS_PER_MERGE);
}
