/** The parts of a simulated node that only runs with erasures use. */
import { WorkQueue } from "../../../src/lib/async/work-queue.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import { awaitOutcome } from "../../../src/metadata/log/await-outcome.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { Search } from "../../../src/services/search/search.ts";

export interface ErasureCalls {
  readonly erasures: NodeCore["erasures"];
  readonly search: Search;
  /** Holds garbage collection for this long, as a backup does. Null ends the hold. */
  holdGc(forMs: number | null): Promise<void>;
}

/** Call it before the node starts, because other nodes pass their searches on to it. */
export function openErasureCalls(core: NodeCore, clock: Clock): ErasureCalls {
  const { erasures, metadata } = core;
  return {
    erasures,
    search: new Search({ ...core, clock, work: new WorkQueue(clock), stopping: new AbortController().signal }),
    async holdGc(forMs) {
      const untilMs = forMs === null ? null : Math.ceil(metadata.databaseNowMs() + forMs);
      await awaitOutcome(clock, metadata.propose({ type: "hold_removal", untilMs }), "the hold");
    },
  };
}
