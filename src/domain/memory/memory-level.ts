/**
 * How close a node is to its memory limit. The level follows from a measurement, because estimates for every table would miss something,
 * or refuse what fits. A measurement comes too late for a burst, so whatever is in flight is counted against a budget instead
 * (`memory-budgets.ts`).
 */
import { MIB } from "../../lib/units.ts";
import { MEMORY_BYTES_MIN } from "./memory-budgets.ts";

/**
 * - `ok`: nothing changes.
 * - `short`: the node gives up speed to save memory, but refuses nothing.
 * - `full`: it also refuses requests that add lasting state.
 */
export const MEMORY_LEVELS = ["ok", "short", "full"] as const;
export type MemoryLevel = (typeof MEMORY_LEVELS)[number];

/** The node's only source of the level, so that tests and the simulator can set it. */
export interface MemoryPressure {
  readonly level: MemoryLevel;
  /** The memory that stayed in use after the last collection, without the executable's pages. Far from the limit, it includes garbage. */
  readonly usedBytes: number;
  readonly limitBytes: number;
  /**
   * Calls `listener` after each measurement at `short` or `full`, and after the one that returns to `ok`. Each call has an event loop turn
   * of its own. Returns a function that ends the calls.
   */
  onMeasured(listener: () => void): () => void;
  /** Reports memory that has just been allocated, so that a burst is measured before its turn of the event loop ends. */
  noteTraffic(bytes: number): void;
}

/** For a node whose limit is unknown. */
export const NO_MEMORY_PRESSURE: MemoryPressure = {
  level: "ok",
  usedBytes: 0,
  limitBytes: Number.POSITIVE_INFINITY,
  onMeasured: () => () => {},
  noteTraffic: () => {},
};

/** The kernel can drop the executable's pages, but a node that has fewer than this spends its time reading them again. */
const EXECUTABLE_BYTES = 32 * MIB;
/** The share of the remaining memory at which each level begins. */
const THRESHOLD_SHARES = { short: 10 / 16, full: 13 / 16 } as const;
/** A level ends this much lower, so that the node does not switch back and forth. */
const MARGIN_SHARE = 1 / 16;

export interface LevelBounds {
  readonly beginBytes: number;
  readonly endBytes: number;
}

export function boundsOf(level: Exclude<MemoryLevel, "ok">, limitBytes: number): LevelBounds {
  const usableBytes = usableBytesOf(limitBytes);
  const share = THRESHOLD_SHARES[level];
  return { beginBytes: usableBytes * share, endBytes: usableBytes * (share - MARGIN_SHARE) };
}

/** Whether the margin above `full` is nearly used up, so that even work which is never refused otherwise must wait. */
export function isCritical(memory: MemoryPressure): boolean {
  return memory.level === "full" && memory.usedBytes >= usableBytesOf(memory.limitBytes) * (1 - MARGIN_SHARE);
}

function usableBytesOf(limitBytes: number): number {
  return Math.max(limitBytes, MEMORY_BYTES_MIN) - EXECUTABLE_BYTES;
}

export function nextLevel(current: MemoryLevel, usedBytes: number, limitBytes: number): MemoryLevel {
  const full = boundsOf("full", limitBytes);
  if (usedBytes >= (current === "full" ? full.endBytes : full.beginBytes)) return "full";
  const short = boundsOf("short", limitBytes);
  return usedBytes >= (current === "ok" ? short.beginBytes : short.endBytes) ? "short" : "ok";
}
