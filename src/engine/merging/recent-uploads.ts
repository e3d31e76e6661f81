/** Remembers which large level 0 objects were committed a short time ago. Those from before this node started are not recent. */
import type { Clock } from "../../lib/clock.ts";
import type { ObjectSummary } from "../../metadata/commands/command.ts";
import type { MergeSettings } from "./settings.ts";

export class RecentUploads {
  /** The monotonic time of each object's commit, by object id. Oldest first. */
  readonly #committedMs = new Map<number, number>();

  constructor(
    private readonly clock: Pick<Clock, "monotonicMs">,
    private readonly settings: Pick<MergeSettings, "recentMs" | "dedicatedBytesMin">,
  ) {}

  /** Takes the objects of a commit that was just applied. */
  add(objects: readonly ObjectSummary[]): void {
    for (const { objectId, level, sizeBytes } of objects) {
      if (level === 0 && sizeBytes >= this.settings.dedicatedBytesMin) this.#committedMs.set(objectId, this.clock.monotonicMs());
    }
  }

  has(objectId: number): boolean {
    return this.#committedMs.has(objectId);
  }

  /** Forgets the objects that are no longer recent. Returns false if there are none. */
  expire(): boolean {
    const { size } = this.#committedMs;
    for (const [objectId, committedMs] of this.#committedMs) {
      if (this.clock.monotonicMs() - committedMs < this.settings.recentMs) break;
      this.#committedMs.delete(objectId);
    }
    return this.#committedMs.size < size;
  }
}
