/** Decides which snapshots of a table expire, which manifests are merged, and when a day's small files are. */
import { MIB } from "../../../lib/limits.ts";
import { DAY_MS } from "../formats/paths.ts";
import { liveFileCount, type ManifestFile } from "./manifest-list.ts";
import type { Snapshot, TableVersion } from "./table-metadata.ts";

/** A snapshot stays for this long after the next one, for the queries that are reading it. */
const SNAPSHOT_KEPT_MS = 6 * 3_600_000;
/** Also the number of metadata files that are kept. */
export const SNAPSHOTS_MAX = 100;
/** This many manifests of a similar size become one, so each entry is rewritten at most three times. */
const MANIFESTS_PER_MERGE = 8;
const FULL_MANIFEST_FILES = MANIFESTS_PER_MERGE ** 3;
/** A day is finished once it is over and has got no file for this long. */
const DAY_QUIET_MS = 10 * 60_000;
export const SMALL_FILE_BYTES = 8 * MIB;
/** The input of one merge. Its output is held in memory. */
export const MERGE_BYTES_MAX = 32 * MIB;
export const MERGE_FILES_MAX = 5000;

export function retainedSnapshots(snapshots: readonly Snapshot[], nowMs: number): readonly Snapshot[] {
  const isKept = (_: Snapshot, at: number): boolean => nowMs < (snapshots[at + 1]?.["timestamp-ms"] ?? nowMs) + SNAPSHOT_KEPT_MS;
  return snapshots.filter(isKept).slice(-SNAPSHOTS_MAX);
}

/** Commits expire snapshots as they go. Returns when a table without commits needs one for that alone. */
export function expiryAtMs({ snapshots }: TableVersion): number {
  return snapshots.length > 1 ? (snapshots.at(-1)?.["timestamp-ms"] ?? 0) + SNAPSHOT_KEPT_MS : Number.POSITIVE_INFINITY;
}

/** Returns the day that is finished first, which may be in the future. Null if every day is merged. */
export function nextDayToMerge({ unmergedDays }: TableVersion): { readonly day: number; readonly atMs: number } | null {
  const days = Object.entries(unmergedDays).map(([day, addedAtMs]) => ({
    day: Number(day),
    atMs: Math.max((Number(day) + 1) * DAY_MS, addedAtMs) + DAY_QUIET_MS,
  }));
  return days.sort((left, right) => left.atMs - right.atMs)[0] ?? null;
}

/** Returns groups of manifests, each of which should become one. */
export function manifestsToMerge(manifests: readonly ManifestFile[]): ManifestFile[][] {
  const small = manifests.filter((manifest) => liveFileCount(manifest) < FULL_MANIFEST_FILES);
  const tiers = Map.groupBy(small, (manifest) => liveFileCount(manifest).toString(MANIFESTS_PER_MERGE).length);
  return [...tiers.values()].filter(({ length }) => length >= MANIFESTS_PER_MERGE);
}
