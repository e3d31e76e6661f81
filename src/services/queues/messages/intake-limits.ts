/** What the node's memory level means for the jobs that its queues ingest. */
import type { MemoryPressure } from "../../../domain/memory/memory-level.ts";
import { QUEUE_LOOKAHEAD, QUEUE_RECEIVE_MAX } from "../../../wire/queue-settings.ts";
import type { QueueState } from "../state/state.ts";

/**
 * The jobs that a queue reads at a time on a node that is short of memory, unless a receive asks for more. They keep the counts of a short
 * queue exact, and show the age of a long one.
 */
export const SHORT_PAGE_RECORDS = 100;

/** Whether a request only shows jobs, or changes them. */
export type Purpose = "show" | "change";

export class IntakeLimits {
  constructor(
    private readonly pressure: Pick<MemoryPressure, "level">,
    /** The queues in use on this node, whether they are in memory or not. */
    private readonly queueCount: () => number,
  ) {}

  /** It is true at `full` too. */
  get isShort(): boolean {
    return this.pressure.level !== "ok";
  }

  /** Returns how many waiting jobs a request should find ingested. */
  lookaheadFor(purpose: Purpose): number {
    return purpose === "show" && this.isShort ? SHORT_PAGE_RECORDS : QUEUE_LOOKAHEAD;
  }

  /** Whether the queue must ingest nothing. Its share always allows one whole receive, so that children can free their parents. */
  isAboveShare({ entries, entriesMax, sleepersMax }: QueueState): boolean {
    if (this.pressure.level !== "full") return false;
    return entries.size > Math.max(QUEUE_RECEIVE_MAX, (entriesMax + sleepersMax) / Math.max(2, this.queueCount()));
  }
}
