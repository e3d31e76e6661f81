/** Waits at the tails of partitions for all consumers together, so that a partition takes one live read. */
import { isPicoError } from "../../../lib/errors.ts";
import type { StreamInfo, Waiter } from "../../../services/streams/stream-service.ts";
import type { KafkaContext } from "../handler.ts";

export interface Watcher {
  /** A watermark of the partition has changed, or it has moved, closed or been deleted. The watch has ended. */
  onChanged(): void;
}

export interface TailWatch extends Required<Waiter> {
  readonly streamId: number;
  readonly watchers: Set<Watcher>;
}

export class TailWatches {
  /** By stream id. */
  readonly #watches = new Map<number, TailWatch>();

  constructor(private readonly streams: Pick<KafkaContext["streams"], "park" | "unpark">) {}

  /** `info` is from the watcher's last read. Returns "refused" if the node has no live read to spare. */
  add(watcher: Watcher, info: StreamInfo): TailWatch | "changed" | "refused" {
    const { streamId, nextOffset: offset, highWatermark: high = offset, startOffset: low } = info;
    let watch = this.#watches.get(streamId);
    if (watch === undefined) {
      const watchers = new Set<Watcher>();
      const wake = (): void => {
        this.#watches.delete(streamId);
        for (const each of watchers) each.onChanged();
      };
      watch = { streamId, offset, watermarks: { high, low }, watchers, wake };
      try {
        if (!this.streams.park(streamId, watch)) return "changed";
      } catch (error) {
        if (isPicoError(error, "unavailable")) return "refused";
        throw error;
      }
      this.#watches.set(streamId, watch);
    }
    if (watch.offset > offset || watch.watermarks.high > high || watch.watermarks.low > low) return "changed";
    watch.watchers.add(watcher);
    return watch;
  }

  /** The watch must not have ended. */
  remove(watcher: Watcher, watch: TailWatch): void {
    watch.watchers.delete(watcher);
    if (watch.watchers.size > 0) return;
    this.#watches.delete(watch.streamId);
    this.streams.unpark(watch.streamId, watch);
  }
}
