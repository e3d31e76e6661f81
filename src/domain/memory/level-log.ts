/** Logs when a node's memory runs short or is full. */
import type { Clock } from "../../lib/clock.ts";
import { formatBytes } from "../../lib/format-count.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { MemoryLevel, MemoryPressure } from "./memory-level.ts";

/** A node near a threshold may cross it every few seconds, so each level is logged only this often. */
const REPEAT_MS = 600_000;

export function logMemoryLevels(clock: Clock, log: Pick<Logger, "info" | "warn">, memory: MemoryPressure): void {
  const nextLineMs = new Map<MemoryLevel, number>();
  memory.onMeasured(() => {
    const { level } = memory;
    if (level === "ok" || clock.monotonicMs() < (nextLineMs.get(level) ?? 0)) return;
    nextLineMs.set(level, clock.monotonicMs() + REPEAT_MS);
    const fields = { used: formatBytes(memory.usedBytes), limit: formatBytes(memory.limitBytes) };
    if (level === "short") log.info("memory is short, so caches shrink and queues may take turns", fields);
    else log.warn("memory is full, so creates are refused; the dashboard shows what to drain or delete, or give the node more", fields);
  });
}
