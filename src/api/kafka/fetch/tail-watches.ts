/** Waits at the tails of partitions for all consumers together, so that a partition takes one live read for each isolation level. */
import { isPicoError } from "../../../lib/errors.ts";
import type { Waiter } from "../../../services/streams/stream-service.ts";
import type { KafkaContext } from "../handler.ts";

export interface Watcher {
  /** The partition has new records, or has moved, closed or been deleted. The watch has ended. */
  onChanged(): void;
}

export interface TailWatch extends Waiter {
  readonly streamId: number;
  readonly watchers: Set<Watcher>;
}

export class TailWatches {
  /** By stream id. */
  readonly #committed = new Map<number, TailWatch>();
  readonly #uncommitted = new Map<number, TailWatch>();

  constructor(private readonly streams: Pick<KafkaContext["streams"], "park" | "unpark">) {}

  /** `end` is where the partition ended when it was last read. Returns "refused" if the node has no live read to spare. */
  add(watcher: Watcher, streamId: number, end: number, isUncommitted: boolean): TailWatch | "changed" | "refused" {
    const watches = isUncommitted ? this.#uncommitted : this.#committed;
    let watch = watches.get(streamId);
    if (watch === undefined) {
      const watchers = new Set<Watcher>();
      const wake = (): void => {
        watches.delete(streamId);
        for (const each of watchers) each.onChanged();
      };
      watch = { streamId, offset: end, isUncommitted, watchers, wake };
      try {
        if (!this.streams.park(streamId, watch)) return "changed";
      } catch (error) {
        if (isPicoError(error, "unavailable")) return "refused";
        throw error;
      }
      watches.set(streamId, watch);
    }
    if (watch.offset > end) return "changed";
    watch.watchers.add(watcher);
    return watch;
  }

  /** The watch must not have ended. */
  remove(watcher: Watcher, watch: TailWatch): void {
    watch.watchers.delete(watcher);
    if (watch.watchers.size > 0) return;
    (watch.isUncommitted === true ? this.#uncommitted : this.#committed).delete(watch.streamId);
    this.streams.unpark(watch.streamId, watch);
  }
}
