/**
 * Keeps a node's large caches small while it is short of memory. They are not emptied, because their newest entries would all be read
 * again at once, which takes more memory than keeping them.
 */
import { type MemoryPressure, NO_MEMORY_PRESSURE } from "./memory-level.ts";

const SHORT_SHARE = 1 / 4;

export interface ResizableCache {
  /** Evicts what no longer fits. */
  resize(capacity: number): void;
}

export interface CacheSizing {
  /** @default the level is always `ok` */
  readonly memoryPressure: MemoryPressure | undefined;
  /** The capacity that the cache was created with. */
  readonly capacity: number;
  /** It does not shrink below this. For a cache whose misses are requests to the store. @default 0 */
  readonly capacityMin?: number;
}

/** Resizes the cache whenever the level leaves `ok` or returns to it. That never ends, so the cache must live as long as the node. */
export function shrinkUnderPressure(cache: ResizableCache, sizing: CacheSizing): void {
  const { memoryPressure = NO_MEMORY_PRESSURE, capacity, capacityMin = 0 } = sizing;
  const shortCapacity = Math.min(capacity, Math.max(capacityMin, Math.floor(capacity * SHORT_SHARE)));
  if (memoryPressure.level !== "ok") cache.resize(shortCapacity);
  memoryPressure.onMeasured(() => cache.resize(memoryPressure.level === "ok" ? capacity : shortCapacity));
}
