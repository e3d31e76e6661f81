/**
 * Deletes a table's unlisted files once more, some minutes after its erasure has ended. A create that had timed out can take effect until
 * then, and nothing else would delete the file that it brings back. Runs on the lease holder.
 *
 * It confirms the stage `done`, so that a restart neither skips this delete nor repeats it for ever.
 */
import { LATE_WRITE_MS } from "../../engine/gc/plan.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import { scopeIdOf } from "../../metadata/state/file-export.ts";
import type { View } from "../../metadata/state/view.ts";
import { keyOf, type RunningErasure, stageNameOf } from "./stage.ts";
import type { StagesDeps } from "./stages.ts";

/** Each check looks at all tables in the view. */
const CHECK_INTERVAL_MS = 60_000;

export class LateTableFiles {
  /** When this node first saw each erasure as done, by the ids of its scope and itself. These times are monotonic. */
  #doneSinceMs = new Map<string, number>();
  #checkAtMs = 0;

  constructor(private readonly deps: Pick<StagesDeps, "clock" | "metadata" | "deleteLateTableFiles">) {}

  /** A table that fails does not hold up the others. The next call then checks again. */
  async deleteDue(): Promise<void> {
    const { clock, metadata } = this.deps;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#checkAtMs) return;
    const known = this.#doneSinceMs;
    this.#doneSinceMs = new Map();
    const failures: unknown[] = [];
    for (const ended of findUnconfirmed(metadata.view)) {
      const key = keyOf(ended);
      const sinceMs = known.get(key) ?? clock.monotonicMs();
      this.#doneSinceMs.set(key, sinceMs);
      if (nowMs >= sinceMs + LATE_WRITE_MS) await this.#delete(ended).catch((error: unknown) => failures.push(error));
    }
    if (failures.length > 0) throw failures[0];
    this.#checkAtMs = nowMs + CHECK_INTERVAL_MS;
  }

  async #delete(ended: RunningErasure): Promise<void> {
    const { metadata, deleteLateTableFiles } = this.deps;
    if (await deleteLateTableFiles(ended.scopeId)) await metadata.propose({ type: "confirm_erasure_stage", ...stageNameOf(ended) }).outcome;
  }
}

function findUnconfirmed(view: View): RunningErasure[] {
  const scopeIds = new Set(Array.from(view.streamIdsWithTables(), (streamId) => scopeIdOf(view.streamById(streamId) ?? { streamId })));
  return [...scopeIds].flatMap((scopeId) => {
    const erasure = tableExportOf(view, scopeId)?.erasure;
    return erasure?.stage === "done" && erasure.confirmedBy.length === 0 ? [{ scopeId, erasure }] : [];
  });
}
