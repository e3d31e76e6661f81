/**
 * Bounds the producers that reshapes pass on between two uploads. The log cache keeps the children's first states until the next upload,
 * even if they are sealed in turn.
 */
import { PRODUCER_SLOTS_MIN } from "../../../domain/limits.ts";
import { producerSlots } from "../../../engine/records/producer-slots.ts";
import type { TailState } from "../../../engine/records/tail-state.ts";

const INHERITED_SLOTS_MAX = 2 * PRODUCER_SLOTS_MIN;

export class ReshapePacing {
  #inheritedSlots = 0;
  /** Settles once the counted states are in the WAL, where an upload finds them. */
  #written: Promise<unknown> = Promise.resolve();
  #upload: Promise<void> | null = null;

  constructor(private readonly uploadNow: () => Promise<void>) {}

  /** While this is true, no reshape may write. */
  get needsUpload(): boolean {
    return this.#inheritedSlots > INHERITED_SLOTS_MAX;
  }

  /** Call with no await since `needsUpload` was false. */
  count(children: readonly TailState[], written: Promise<unknown>): void {
    for (const { producers } of children) this.#inheritedSlots += producerSlots(producers.keys());
    this.#written = Promise.allSettled([this.#written, written]).then(() => {});
  }

  /** All callers share one upload. */
  upload(): Promise<void> {
    this.#upload ??= this.#uploadCounted().finally(() => {
      this.#upload = null;
    });
    return this.#upload;
  }

  async #uploadCounted(): Promise<void> {
    await this.#written;
    await this.uploadNow();
    this.#inheritedSlots = 0;
  }
}
