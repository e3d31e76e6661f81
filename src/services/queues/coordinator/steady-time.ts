/** Says how long a queue's counts stay as they are while nobody uses it (`service/listing/known-counts.ts`). */
import type { QueueContext } from "../core/context.ts";

/** Bounds the harm of a change that no stream of the queue shows, such as a step of the clock. */
const STEADY_MS_MAX = 3_600_000;

export function steadyMsOf({ state, nowMs }: QueueContext): number {
  const dueAtMs = Math.min(state.entries.nextDueAtMs, state.blocks.nextDueAtMs);
  return Math.max(0, Math.min(dueAtMs - nowMs(), STEADY_MS_MAX));
}
