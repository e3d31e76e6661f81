/**
 * Decides what to merge next. A pure function of the live shared objects; `dedicated-objects.ts` has the rules for the others.
 *
 * 1. Level 0 holds uploaded objects. Once it has `depthMax` of them, the oldest, from any node, are merged into level 1.
 * 2. In deeper levels, the *depth* is the largest number of objects that cover one (stream id, offset) position. If it reaches
 *    `depthMax`, the objects that cover that position are merged into the next level.
 * 3. In deeper levels, `depthMax` adjacent small objects are merged within their level, so that the number of objects stays
 *    proportional to the bytes even if most of a run has died.
 *
 * Invariants: a plan has at least two inputs, all live, usable and of one level. Each plan moves its inputs to the next level,
 * removes their overlap or reduces their number. (Otherwise it is abandoned and its inputs are marked dense.) So planning
 * terminates, and then no position is covered by `depthMax` objects of one level. The first two rules rewrite a byte once per
 * level, and each level takes several times as many objects to fill as the previous one.
 */
import { assert } from "../../lib/assert.ts";
import type { ObjectSummary, RecordPosition } from "../../metadata/commands/command.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import { comparePositions } from "../../metadata/tables/object-index.ts";

export interface MergeLimits {
  /** The number of objects in level 0, or covering one position of a deeper level, that triggers a merge. At least 2. */
  readonly depthMax: number;
  readonly inputsMax: number;
  /** The limit on the total size of the inputs, except that two objects always fit. */
  readonly inputBytesMax: number;
  /** An object below this size is small. */
  readonly smallBytes: number;
  /** Objects of this level are merged within it. */
  readonly levelMax: number;
}

export interface MergePlan {
  /** Oldest first. */
  readonly inputs: readonly ObjectEntry[];
  /** The level of the outputs that are not dedicated to one stream. */
  readonly outputLevel: number;
  /** For operators. */
  readonly reason: "level_0" | "depth" | "small" | "dead";
}

interface Candidate {
  readonly entry: ObjectEntry;
  readonly summary: ObjectSummary;
}

/** What earlier plans have shown about objects. */
export interface PlanHints {
  /** True if the object could not be read. Planning ignores it. */
  isUnusable(entry: ObjectEntry): boolean;
  /** True if the object is small, but merging it with small neighbours does not reduce their number. */
  isDense(entry: ObjectEntry): boolean;
}

const NOTHING_KNOWN: PlanHints = { isUnusable: () => false, isDense: () => false };

export function planMerge(objects: Iterable<ObjectEntry>, limits: MergeLimits, known: PlanHints = NOTHING_KNOWN): MergePlan | null {
  assert(limits.depthMax >= 2, "a merge has two inputs");
  const levels = new Map<number, Candidate[]>();
  for (const entry of objects) {
    if (entry.state !== "live" || entry.summary === null || known.isUnusable(entry)) continue;
    const level = levels.get(entry.summary.level) ?? [];
    level.push({ entry, summary: entry.summary });
    levels.set(entry.summary.level, level);
  }
  for (const level of [...levels.keys()].sort((left, right) => left - right)) {
    const candidates = levels.get(level) ?? [];
    if (candidates.length < limits.depthMax) continue;
    const plan = level === 0 ? planUploaded(candidates, limits) : planLevel(level, candidates.sort(byPosition), limits, known);
    if (plan !== null) return plan;
  }
  return null;
}

function planUploaded(candidates: readonly Candidate[], limits: MergeLimits): MergePlan {
  return { inputs: oldest(candidates, limits), outputLevel: 1, reason: "level_0" };
}

/** `candidates` must be sorted by first position. */
function planLevel(level: number, candidates: readonly Candidate[], limits: MergeLimits, known: PlanHints): MergePlan | null {
  /** The objects that cover the first position of the current candidate. */
  let covering: Candidate[] = [];
  for (const candidate of candidates) {
    covering = covering.filter(({ summary }) => comparePositions(summary.last, candidate.summary.first) >= 0);
    covering.push(candidate);
    if (covering.length < limits.depthMax) continue;
    return { inputs: oldest(covering, limits), outputLevel: Math.min(level + 1, limits.levelMax), reason: "depth" };
  }
  let small: Candidate[] = [];
  for (const candidate of candidates) {
    if (candidate.summary.sizeBytes >= limits.smallBytes || known.isDense(candidate.entry)) small = [];
    else small.push(candidate);
    if (small.length === limits.depthMax) return { inputs: oldest(small, limits), outputLevel: level, reason: "small" };
  }
  return null;
}

function oldest(candidates: readonly Candidate[], limits: MergeLimits): ObjectEntry[] {
  const inputs: ObjectEntry[] = [];
  let bytes = 0;
  for (const { entry, summary } of [...candidates].sort(byAge)) {
    bytes += summary.sizeBytes;
    if (inputs.length >= 2 && (inputs.length >= limits.inputsMax || bytes > limits.inputBytesMax)) break;
    inputs.push(entry);
  }
  return inputs;
}

function byAge(left: Candidate, right: Candidate): number {
  return (left.entry.liveIndex ?? 0) - (right.entry.liveIndex ?? 0) || left.entry.objectId - right.entry.objectId;
}

function byPosition(left: Candidate, right: Candidate): number {
  return comparePositions(left.summary.first, right.summary.first) || left.entry.objectId - right.entry.objectId;
}

/** Returns the largest number of the objects that cover one position. */
export function depthOf(summaries: readonly { readonly first: RecordPosition; readonly last: RecordPosition }[]): number {
  let depth = 0;
  let covering: { readonly last: RecordPosition }[] = [];
  for (const summary of [...summaries].sort((left, right) => comparePositions(left.first, right.first))) {
    covering = covering.filter(({ last }) => comparePositions(last, summary.first) >= 0);
    covering.push(summary);
    depth = Math.max(depth, covering.length);
  }
  return depth;
}
