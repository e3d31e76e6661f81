/** Finds out which of a scope's payloads are still needed, and which periods may have lost a reference. */

import type { ClaimCheck } from "../../domain/claim-check.ts";
import type { Engine } from "../../engine/engine.ts";
import { isPicoError, messageOf, nodeStopping, unavailable } from "../../lib/errors.ts";
import { storedStreamsOfScope } from "../../metadata/apply/table-scope.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import { ownRetainedRange } from "../streams/service/payload-scan.ts";
import type { PayloadScanPage, PayloadScanRequest } from "../streams/stream-service.ts";

export interface ReferencesDeps {
  readonly view: View;
  readonly engine: Pick<Engine, "committedTailState" | "timestampAt">;
  /** Runs the scan on the stream's owner. */
  readonly scan: (request: PayloadScanRequest) => Promise<PayloadScanPage>;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

/** Every failure is reported as `unavailable`: one corrupt stream must not stop the node that sweeps it. */
export class References {
  constructor(private readonly deps: ReferencesDeps) {}

  /** Yields every needed reference to a closed period, and possibly others. With null, yields all needed references. */
  async *of(scopeId: number, period: number | null): AsyncGenerator<ClaimCheck> {
    const { scan, stopping } = this.deps;
    for (const { streamId, name } of storedStreamsOfScope(this.deps.view, scopeId)) {
      let from: number | null = null;
      do {
        if (stopping.aborted) throw nodeStopping();
        const page: PayloadScanPage = await reading(name, scan({ streamId, period, from }));
        yield* page.claims;
        from = page.next;
      } while (from !== null);
    }
  }

  /** Returns a text that changes whenever the scope stops needing a record. */
  extentOf(scopeId: number): string {
    const ranges = storedStreamsOfScope(this.deps.view, scopeId).map((entry) => ({
      generation: entry.base?.streamId ?? entry.streamId,
      ...ownRetainedRange(this.deps.view, entry),
    }));
    return ranges.map(({ generation, start, end }) => `${generation}:${start}-${end}`).join();
  }

  /** Returns a time after which the scope still needs all of its records. That is 0 if it needs all of them anyway. */
  async intactAfterMs(scopeId: number): Promise<number> {
    let latestMs = 0;
    for (const entry of storedStreamsOfScope(this.deps.view, scopeId))
      latestMs = Math.max(latestMs, await reading(entry.name, this.#intactAfterMs(entry)));
    return latestMs;
  }

  async #intactAfterMs(entry: StreamEntry): Promise<number> {
    const { view, engine } = this.deps;
    const { segment, fork } = entry;
    if (entry.isDeleted) return Number.POSITIVE_INFINITY;
    const start = Math.max(ownRetainedRange(view, entry).start, entry.base?.endOffset ?? 0);
    if (start === (fork?.offset ?? 0)) {
      const hasLostParent = segment?.parents.some((segmentId) => view.topics.segment(segment.topicId, segmentId) === null) === true;
      return hasLostParent ? entry.createdAtMs : 0;
    }
    const committed = await engine.committedTailState(entry.streamId);
    // Only the owner can read a record that is not uploaded.
    if (committed === null || committed.nextOffset < start) return Number.POSITIVE_INFINITY;
    return committed.nextOffset === start ? committed.lastTimestampMs : engine.timestampAt(entry, start);
  }
}

async function reading<T>(name: string, read: Promise<T>): Promise<T> {
  try {
    return await read;
  } catch (error) {
    if (!isPicoError(error)) throw error;
    throw unavailable(`cannot read the payload references of ${name}: ${messageOf(error)}`, { cause: error });
  }
}
