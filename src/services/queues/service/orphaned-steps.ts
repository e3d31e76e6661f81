/**
 * Deletes the steps that deleted queues have left. They go after their queue, because a job must never run without its steps, and a crash may
 * come between the two. So each node looks for them in its view: when it starts, when another node ends, and when a queue is deleted.
 */

import { COMMANDS_PER_BATCH_MAX } from "../../../domain/limits.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { type OwnershipEvent, onOwnershipEvent } from "../../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { CoordinatorDeps } from "../coordinator/coordinator.ts";
import { queueStreamName } from "../queue-service.ts";
import { parseStepStreamName, STEP_STREAM_PREFIX, stepStreamPrefix } from "../steps/step-format.ts";

/** Keeps a round short, since its loop also loads the queues that have schedules. */
const ROUND_STREAMS_MAX = 2000;
/** Sorts after every digit, and so after every stream with the preceding prefix. */
const AFTER_DIGITS = ":";

export class OrphanedSteps {
  #isSearchDue = true;

  constructor(private readonly deps: Pick<CoordinatorDeps, "metadata" | "cluster">) {
    onOwnershipEvent(deps.metadata, (event) => {
      this.#isSearchDue ||= this.#mayLeaveOrphans(event);
    });
  }

  /** Deletes some of those that this node owns, or that have no owner. The search is repeated until it finds none on any node. */
  async deleteSome(): Promise<void> {
    if (!this.#isSearchDue) return;
    const { metadata, cluster } = this.deps;
    const orphans = this.#find();
    this.#isSearchDue = orphans.length > 0;
    const own = orphans.filter((entry) => metadata.view.ownerOf(entry) === null || cluster.isOwnedHere(entry));
    await mapConcurrently(own, COMMANDS_PER_BATCH_MAX, ({ streamId }) => cluster.deleteById(streamId));
  }

  /** Looks at one stream of each queue that has any. */
  #find(): StreamEntry[] {
    const { view } = this.deps.metadata;
    const orphans: StreamEntry[] = [];
    for (let after: string | null = null; orphans.length < ROUND_STREAMS_MAX; ) {
      const [next] = view.listStreams(STEP_STREAM_PREFIX, after, 1);
      const queueId = next === undefined ? undefined : parseStepStreamName(next.name)?.queueId;
      if (queueId === undefined) break;
      const prefix = stepStreamPrefix(queueId);
      if (liveEntry(view, queueId) === null) orphans.push(...view.listStreams(prefix, null, ROUND_STREAMS_MAX - orphans.length));
      after = prefix + AFTER_DIGITS;
    }
    return orphans;
  }

  #mayLeaveOrphans(event: OwnershipEvent): boolean {
    if (event.type !== "stream_changed") return event.type === "nodes_changed";
    const { before, after } = event;
    if (after === null || after.isDeleted) return before?.name.startsWith(queueStreamName("")) === true;
    // A request that was in flight during the delete of its queue can still create a stream.
    const queueId = before === null ? parseStepStreamName(after.name)?.queueId : undefined;
    return queueId !== undefined && liveEntry(this.deps.metadata.view, queueId) === null;
  }
}
