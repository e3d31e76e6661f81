/**
 * Tells apart the copies of a cluster that back up to one archive, by the time of their last restore.
 *
 * A restored copy has either replaced its original, or runs beside it as a rehearsal, and the archive cannot know which. So both may go on,
 * and each keeps the other's last generation, its *sibling*, until `--force` declares that the other is gone.
 */
import { RESTORE_WAL } from "../../../../domain/identity/wal-identity.ts";
import type { View } from "../../../../metadata/state/view.ts";
import type { Sibling } from "../core/archive-format.ts";
import { formatMoment } from "../core/report.ts";
import { type Archive, type Generation, isReadable } from "./archive.ts";

export interface Lineage {
  /** When this copy was last restored, or 0. */
  readonly restoredAtMs: number;
  /** The last generation of this copy, or else the newest of all. Undefined if none is readable. */
  readonly previous: Generation | undefined;
  readonly siblings: readonly Sibling[];
}

export function findLineage({ generations }: Archive, view: View): Lineage {
  let restoredAtMs = 0;
  for (const { wal, registeredAtMs } of view.registrations()) {
    if (wal.description === RESTORE_WAL) restoredAtMs = Math.max(restoredAtMs, registeredAtMs);
  }
  const newest = generations.find(isReadable);
  if (newest === undefined) return { restoredAtMs, previous: undefined, siblings: [] };

  const lastOfEach = [{ index: newest.index, atMs: newest.atMs }, ...(newest.siblings ?? [])];
  const candidates = generations.filter(({ index }) => lastOfEach.some((last) => last.index === index));
  const own = candidates.filter(isReadable).find((generation) => isOfCopy(generation, restoredAtMs));
  const others = candidates.filter((generation) => generation !== own);
  const siblings = lastOfEach.filter(({ index }) => others.some((other) => other.index === index));
  return { restoredAtMs, previous: own ?? newest, siblings };
}

function isOfCopy(generation: Generation, restoredAtMs: number): boolean {
  // The generations of 0.4.0 do not record the restore.
  if (generation.restoredAtMs === undefined) return generation.atMs >= restoredAtMs;
  return generation.restoredAtMs === restoredAtMs;
}

export function describeSibling({ atMs }: Sibling): string {
  return `the archive keeps the generation of ${formatMoment(atMs)}, which is the last of another copy of this cluster`;
}
