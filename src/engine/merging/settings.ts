/** Thresholds and resource limits of merging. Simulations and tests use smaller values. */

import { OBJECT_BYTES_TARGET } from "../../domain/limits.ts";
import { AMPLE_BUDGETS, type MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import type { DiskSpace } from "../../io/disk/disk-space.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { BLOCK_BYTES_TARGET, DEDICATED_BYTES_MIN, INDEX_LEAF_BYTES } from "../objects/limits.ts";
import type { GatherLimits } from "./dedicated-objects.ts";
import type { MergeLimits } from "./plan.ts";

/** A merge starts when this many objects of a level cover one position. That bounds how many objects per level a read must search. */
export const MERGE_DEPTH_MAX = 8;
/** Limits on the number and total size of the inputs of one merge. It can do the work of two levels. */
export const MERGE_INPUTS_MAX = MERGE_DEPTH_MAX * MERGE_DEPTH_MAX;
export const MERGE_INPUT_BYTES_MAX = MERGE_INPUTS_MAX * OBJECT_BYTES_TARGET;
/** Eight full uploads in this time are about 3 MiB/s. Below that rate, a second rewrite costs a node little. */
const MERGE_RECENT_MS = 2 * 60_000;
/** How often a node checks for work. The check sends no requests to the store. */
const MERGE_INTERVAL_MS = 1000;
/** Each level takes eight times as many objects to fill as the previous one, so merging alone never reaches this level. */
const MERGE_LEVEL_MAX = 20;
/** The largest read window of one object. */
const MERGE_WINDOW_BYTES_MAX = 4 * MIB;
/** With smaller windows, the requests of one wide merge would cost more than those of the two merges that it replaces. */
const MERGE_WINDOW_BYTES_MIN = 768 * KIB;
/** Objects with this share of dead bytes are rewritten, so live objects take at most 1.25 times the live bytes. */
const MERGE_DEAD_SHARE_MIN = 0.2;
const MERGE_CHECKS_PER_ROUND = 4;
const MERGE_RECHECK_AFTER_MS = 10 * 60_000;
const MERGE_CHECK_INTERVAL_MS_MIN = 30_000;
/** Each node keeps an entry for every live object in memory, and this many take about 25 MiB. */
const DEDICATED_OBJECTS_TARGET = 50_000;

export interface MergeSettings extends MergeLimits, GatherLimits {
  /** `depthMax` large uploads within this time are a flood. */
  readonly recentMs: number;
  /** The interval between checks for work. */
  readonly intervalMs: number;
  /** Sizes for the output objects, passed to `DataObjectWriter`. */
  readonly blockBytesTarget: number;
  readonly leafBytes: number;
  /** The size of the read windows, in total and per object. The minimum takes precedence over the total. */
  readonly readBytes: number;
  readonly windowBytesMin: number;
  readonly windowBytesMax: number;
  /** Objects with this share of dead bytes are rewritten. A lower value wastes less space but rewrites more. */
  readonly deadShareMin: number;
  /** How many objects one round checks for dead bytes. */
  readonly checksPerRound: number;
  /** An object in which only a few streams have died is checked again this long after its last check. */
  readonly recheckAfterMs: number;
  /** The minimum time between two checks of an object, however many of its streams die. */
  readonly checkIntervalMsMin: number;
}

/** On a nearly full disk, dead bytes are looked for this soon and this quickly. */
const LOW_SPACE_CHECK_INTERVAL_MS = 2000;
const LOW_SPACE_CHECKS_PER_ROUND = 64;
/** While appends are rejected, even a small gain is worth a rewrite. */
const FULL_DISK_DEAD_SHARE_MIN = 0.05;
/** A merge's inputs stay until its outputs are complete. This many objects are a quarter of the available space. */
const INPUT_OBJECTS_MAX = 4;

/** Returns the settings that suit the free space now. */
export function fitToSpace(settings: MergeSettings, space: DiskSpace | undefined): MergeSettings {
  if (space === undefined) return settings;
  const objectBytesMax = space.objectBytesMax("objects");
  const sized = {
    ...settings,
    objectBytesTarget: Math.min(settings.objectBytesTarget, objectBytesMax),
    smallBytes: Math.min(settings.smallBytes, Math.floor(objectBytesMax / settings.depthMax)),
    inputBytesMax: Math.min(settings.inputBytesMax, objectBytesMax * INPUT_OBJECTS_MAX),
  };
  if (!space.isLow("objects")) return sized;
  const checkIntervalMsMin = Math.min(settings.checkIntervalMsMin, LOW_SPACE_CHECK_INTERVAL_MS);
  return {
    ...sized,
    checkIntervalMsMin,
    recheckAfterMs: checkIntervalMsMin,
    checksPerRound: LOW_SPACE_CHECKS_PER_ROUND,
    deadShareMin: space.isRejectingAppends ? Math.min(settings.deadShareMin, FULL_DISK_DEAD_SHARE_MIN) : settings.deadShareMin,
  };
}

/** Returns the size of each read window of a merge in which `depth` inputs overlap, and so are read side by side. */
export function windowBytesFor({ readBytes, windowBytesMin, windowBytesMax }: MergeSettings, depth: number): number {
  return Math.min(windowBytesMax, Math.max(windowBytesMin, Math.floor(readBytes / depth)));
}

export function mergeSettingsFor(budgets: MemoryBudgets): MergeSettings {
  return {
    depthMax: MERGE_DEPTH_MAX,
    inputsMax: budgets.mergeInputs,
    inputBytesMax: MERGE_INPUT_BYTES_MAX,
    smallBytes: Math.floor(budgets.objectBytes / MERGE_DEPTH_MAX),
    levelMax: MERGE_LEVEL_MAX,
    dedicatedBytesMin: DEDICATED_BYTES_MIN,
    dedicatedObjectsTarget: DEDICATED_OBJECTS_TARGET,
    recentMs: MERGE_RECENT_MS,
    intervalMs: MERGE_INTERVAL_MS,
    objectBytesTarget: budgets.objectBytes,
    blockBytesTarget: BLOCK_BYTES_TARGET,
    leafBytes: INDEX_LEAF_BYTES,
    readBytes: budgets.mergeReadBytes,
    windowBytesMin: MERGE_WINDOW_BYTES_MIN,
    windowBytesMax: MERGE_WINDOW_BYTES_MAX,
    deadShareMin: MERGE_DEAD_SHARE_MIN,
    checksPerRound: MERGE_CHECKS_PER_ROUND,
    recheckAfterMs: MERGE_RECHECK_AFTER_MS,
    checkIntervalMsMin: MERGE_CHECK_INTERVAL_MS_MIN,
  };
}

export const MERGE_SETTINGS: MergeSettings = mergeSettingsFor(AMPLE_BUDGETS);
