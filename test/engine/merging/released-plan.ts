/** The planner of 0.4.0 with its default limits, as the baseline of the model. */
import type { MergePlan } from "../../../src/engine/merging/plan.ts";
import { MIB } from "../../../src/lib/units.ts";
import type { ObjectSummary } from "../../../src/metadata/commands/command.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import { comparePositions } from "../../../src/metadata/tables/object-index.ts";

const DEPTH_MAX = 8;
const INPUTS_MAX = 64;
const INPUT_BYTES_MAX = 1024 * MIB;
const SMALL_BYTES = 8 * MIB;

export type LiveEntry = ObjectEntry & { readonly summary: ObjectSummary; readonly liveIndex: number };

export function planAsReleased(objects: readonly LiveEntry[]): MergePlan | null {
  const levels = Map.groupBy(objects, ({ summary }) => summary.level);
  for (const [level, entries] of [...levels].sort(([left], [right]) => left - right)) {
    if (entries.length < DEPTH_MAX) continue;
    if (level === 0) return { inputs: oldest(entries), outputLevel: 1, reason: "level_0" };
    entries.sort((left, right) => comparePositions(left.summary.first, right.summary.first) || left.objectId - right.objectId);
    let covering: LiveEntry[] = [];
    for (const entry of entries) {
      covering = [...covering.filter(({ summary }) => comparePositions(summary.last, entry.summary.first) >= 0), entry];
      if (covering.length === DEPTH_MAX) return { inputs: oldest(covering), outputLevel: level + 1, reason: "depth" };
    }
    let small: LiveEntry[] = [];
    for (const entry of entries) {
      small = entry.summary.sizeBytes < SMALL_BYTES ? [...small, entry] : [];
      if (small.length === DEPTH_MAX) return { inputs: oldest(small), outputLevel: level, reason: "small" };
    }
  }
  return null;
}

export function releasedWindowBytes(inputCount: number): number {
  return Math.min(4 * MIB, (16 * MIB) / inputCount);
}

function oldest(entries: readonly LiveEntry[]): LiveEntry[] {
  const inputs: LiveEntry[] = [];
  let bytes = 0;
  for (const entry of entries.toSorted((left, right) => left.liveIndex - right.liveIndex || left.objectId - right.objectId)) {
    bytes += entry.summary.sizeBytes;
    if (inputs.length >= 2 && (inputs.length >= INPUTS_MAX || bytes > INPUT_BYTES_MAX)) break;
    inputs.push(entry);
  }
  return inputs;
}
