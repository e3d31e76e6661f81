/**
 * Keeps the children of a dead parent waiting after its redrive or rerun, if it may have gone on without some of them.
 *
 * Say a shipment has lost the race against its deadline, and the parent has refunded the order and died. A redrive keeps the refund, so the
 * shipment must not start merely because the parent is ready again. But the steps cannot tell a race from branches that all matter
 * (`../children/failed-calls.ts`), and only the parent's handler can. So the children wait until that has run:
 * - If the parent ends, they are cancelled.
 * - If it dies again, they go on waiting.
 * - If it goes to sleep, it may be waiting for them, so they start.
 */
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import type { Found } from "../../jobs/jobs.ts";
import type { Entry } from "../../state/entries/entry.ts";
import type { ChildCanceller } from "../children/child-canceller.ts";
import { ALIVE, type Fate } from "../children/fate.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { AbandonedChildren } from "./abandoned-children.ts";

/** A parent cannot sleep while one of its steps is running, and that step's function may be awaiting a child. */
const REPLAY_MS_MAX = 300_000;

interface RedrivenParentsDeps {
  readonly streams: StepStreams;
  readonly canceller: ChildCanceller;
  readonly abandonedChildren: AbandonedChildren;
}

export class RedrivenParents {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: RedrivenParentsDeps,
  ) {}

  /** Returns the fate of a job that is not dead, and was first sent at `first`. It is still `dead` if the job's children must wait. */
  async fateOf(first: JobOrigin, found: Found): Promise<Fate> {
    const { streams, canceller, abandonedChildren } = this.deps;
    const { streamId, offset, record, job } = found;
    if (record === null || canceller.redriveTimeOf(found) === null) return ALIVE;
    const entry = this.context.state.entries.find(streamId, offset);
    if (entry !== undefined && this.#mayAwaitChildren(entry)) return ALIVE;
    const stream = streams.nameOf(first);
    if (!streams.exists(stream) || !(await abandonedChildren.hasAbandonedCall(stream, job))) return ALIVE;
    // The record is the job's dead letter, or a copy that was made after that.
    return { state: "dead", atMs: record.timestampMs };
  }

  #mayAwaitChildren({ state, isSnoozed, sinceMs, firstReceivedAtMs }: Entry): boolean {
    if (firstReceivedAtMs === 0) return false;
    // After the first delivery, only a snooze advances `sinceMs`.
    const hasSlept = isSnoozed || sinceMs > firstReceivedAtMs;
    return hasSlept || (state === "leased" && this.context.nowMs() - firstReceivedAtMs >= REPLAY_MS_MAX);
  }
}
