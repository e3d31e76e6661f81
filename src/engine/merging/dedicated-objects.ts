/**
 * The rules for dedicated objects, which hold one busy stream each. Pure functions of the objects' summaries.
 *
 * A dedicated object gains nothing from being merged with other streams, so normally it is written once and destroyed whole. It is
 * copied only to free a large share of its stream's space, or to bound the size of the metadata.
 *
 * Invariant: an object that may hold the newest tail state of an existing stream is never reported as dead.
 */

import { OFFSET_MAX } from "../../domain/limits.ts";
import { assert } from "../../lib/assert.ts";
import { DEDICATED_LEVEL, type ObjectSummary } from "../../metadata/commands/command.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { OffsetRange } from "../objects/writer.ts";
import type { MergeLimits, MergePlan, PlanHints } from "./plan.ts";

/** Where the rest of a rewritten dedicated object goes if it is too small to stay dedicated. */
export const UNDEDICATED_LEVEL = 1;
/** Gathered objects fill at most this share of an object, since a writer ends an object a little before its target. */
const GATHERED_SHARE_MAX = 0.9;
/** Only this many of a stream's last objects are candidates for gathering, so that planning stays quick in a long stream. */
const GATHER_CANDIDATES_MAX = 1024;

export interface DedicatedReview {
  /** Objects that can be destroyed without being read. */
  readonly dead: readonly ObjectEntry[];
  /** Objects that may be worth rewriting. */
  readonly toCheck: readonly ObjectEntry[];
}

/** `objects` are one stream's dedicated objects by first offset, and `kept` is its retained range, or null if it no longer exists. */
export function reviewDedicated(objects: readonly ObjectEntry[], kept: OffsetRange | null, deadShareMin: number): DedicatedReview {
  if (kept === null) return { dead: objects, toCheck: [] };
  const isNeeded = ({ first, last }: ObjectSummary): boolean => last.offset >= kept.start && first.offset < kept.end;
  let highestOffset = 0;
  let neededBytes = 0;
  let affectedBytesMax = 0;
  const affected: ObjectEntry[] = [];
  for (const entry of objects) {
    const summary = summaryOf(entry);
    highestOffset = Math.max(highestOffset, summary.last.offset);
    if (isNeeded(summary)) neededBytes += summary.sizeBytes;
    if (isWhollyRetained(summary, kept)) {
      // The remaining objects are retained too, and would change no decision below.
      if (kept.end === OFFSET_MAX && neededBytes * deadShareMin > affectedBytesMax) break;
      continue;
    }
    affected.push(entry);
    affectedBytesMax = Math.max(affectedBytesMax, summary.sizeBytes);
  }
  const dead: ObjectEntry[] = [];
  const toCheck: ObjectEntry[] = [];
  for (const entry of affected) {
    const summary = summaryOf(entry);
    if (isNeeded(summary)) {
      // In a long stream the trim point soon passes the rest of the object, and until then little space is wasted.
      if (summary.sizeBytes >= neededBytes * deadShareMin) toCheck.push(entry);
      continue;
    }
    // The object's tail state has a next offset of at most `last.offset + 1`. Any position above that proves a newer state.
    if (highestOffset > summary.last.offset + 1) dead.push(entry);
    else toCheck.push(entry);
  }
  return { dead, toCheck };
}

export function isWhollyRetained({ first, last }: ObjectSummary, kept: OffsetRange | null): boolean {
  return kept !== null && first.offset >= kept.start && last.offset < kept.end;
}

export interface GatherLimits {
  /** Small dedicated objects are gathered into large ones only while the cluster has more dedicated objects than this. */
  readonly dedicatedObjectsTarget: number;
  readonly objectBytesTarget: number;
}

type GatherView = Pick<View, "objectStats" | "dedicatedObjectsOf">;

/** Plans to join adjacent small objects of one stream. Prefers the newest, because retention will delete the oldest first. */
export function planGathering(
  view: GatherView,
  streamIds: Iterable<number>,
  limits: MergeLimits & GatherLimits,
  known: PlanHints,
): MergePlan | null {
  const count = view.objectStats().levels.find(({ level }) => level === DEDICATED_LEVEL)?.objects ?? 0;
  if (count <= limits.dedicatedObjectsTarget) return null;
  const ageOf = (group: readonly ObjectEntry[]): number => group.at(-1)?.liveIndex ?? -1;
  let inputs: readonly ObjectEntry[] = [];
  for (const streamId of streamIds) {
    const group = lastGroupOf(view.dedicatedObjectsOf(streamId).slice(-GATHER_CANDIDATES_MAX), limits, known);
    if (ageOf(group) > ageOf(inputs)) inputs = group;
  }
  return inputs.length === 0 ? null : { inputs, outputLevel: UNDEDICATED_LEVEL, reason: "small" };
}

/** Returns the last adjacent small objects that fill an object, or that are numerous and cannot become more. Empty if there are none. */
function lastGroupOf(objects: readonly ObjectEntry[], limits: MergeLimits & GatherLimits, known: PlanHints): ObjectEntry[] {
  const bytesMax = Math.min(limits.objectBytesTarget * GATHERED_SHARE_MAX, limits.inputBytesMax);
  let group: ObjectEntry[] = [];
  let bytes = 0;
  let mayGrow = true;
  for (let at = objects.length - 1; at >= -1; at--) {
    const entry = objects[at];
    if (entry === undefined || summaryOf(entry).sizeBytes >= limits.smallBytes || known.isUnusable(entry) || known.isDense(entry)) {
      if (!mayGrow && group.length >= limits.depthMax) return group.reverse();
      mayGrow = false;
      if (group.length > 0) group = [];
      bytes = 0;
      continue;
    }
    bytes += summaryOf(entry).sizeBytes;
    if (group.length >= 2 && bytes > bytesMax) return group.reverse();
    group.push(entry);
    if (group.length >= Math.max(2, limits.inputsMax)) return group.reverse();
  }
  return [];
}

function summaryOf({ summary }: ObjectEntry): ObjectSummary {
  assert(summary !== null, "a live object has a summary");
  return summary;
}
