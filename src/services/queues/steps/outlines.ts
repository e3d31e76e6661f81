/** A cache of what the records of recently used jobs say about their waits. Records never change, so none has to be read twice for that. Pure. */
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { StoredStep } from "./step-format.ts";
import { Waits } from "./waits.ts";

/** For one queue. Each job counts as one, and so does each start and each end of a wait. */
const WEIGHT_MAX = 10_000;

/** What a job's records before `next` say, without their values. */
export class Outline {
  readonly waits = new Waits();
  next = 0;

  /** Takes all records from `from` to `next`, by their offsets. It ignores them if it lacks earlier ones. */
  extend(from: number, next: number, steps: ReadonlyMap<number, StoredStep>): void {
    if (from > this.next || next <= this.next) return;
    for (const [offset, step] of steps) this.waits.add(step, offset);
    this.next = next;
  }
}

export class Outlines {
  readonly #byStream = new LruMap<number, { readonly outline: Outline; readonly weight: number }>(Number.POSITIVE_INFINITY);
  #weight = 0;

  /** Returns an empty outline if the stream has none. Call `keep` after extending it. */
  of(streamId: number): Outline {
    return this.#byStream.get(streamId)?.outline ?? new Outline();
  }

  keep(streamId: number, outline: Outline): void {
    this.forget(streamId);
    const weight = 1 + outline.waits.size;
    this.#byStream.set(streamId, { outline, weight });
    this.#weight += weight;
    while (this.#weight > WEIGHT_MAX) this.forget(this.#byStream.oldestKey ?? streamId);
  }

  forget(streamId: number): void {
    this.#weight -= this.#byStream.get(streamId)?.weight ?? 0;
    this.#byStream.delete(streamId);
  }
}
