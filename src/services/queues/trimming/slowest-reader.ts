/** Tells a queue's description which reader keeps finished jobs stored. It asks no reader, so it is as recent as the queue's last trim. */

import { isPicoError } from "../../../lib/errors.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { thinnedCountIn } from "../../../metadata/state/thinned-base.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { ClusterReaders } from "../../readers/cluster-readers.ts";
import type { QueueContext } from "../messages/context.ts";
import type { SlowestReader } from "../queue-service.ts";
import { type Hold, readerKeyOf } from "./reader-lag-format.ts";
import { countBehindFloor } from "./unsettled.ts";

/** The records of one stream, partition or segment that the queue has finished and not trimmed. */
interface Kept {
  readonly streamId: number;
  readonly count: number;
}

export class HoldReport {
  /** The average size of a record, and what was kept when it was measured. */
  #measured: (Kept & { readonly recordBytes: number }) | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly readers: Pick<ClusterReaders, "nameOf">,
    /** Whether the queue would thin the stream, so that readers also hold back the finished jobs behind its floor. */
    private readonly wouldThin: (streamId: number) => boolean,
  ) {}

  /** If readers hold both the source and the dead letters, this reports the stream with more kept records. */
  async findSlowestReader(activeHolds: readonly Hold[]): Promise<SlowestReader | undefined> {
    const { state, nowMs } = this.context;
    if (!state.config.settings.trim) return undefined;
    const byStream = Map.groupBy(activeHolds, ({ stream }) => stream);
    const candidates = [...byStream].flatMap(([stream, holds]) => {
      const kept = this.#keptIn(stream);
      const messages = kept.reduce((sum, { count }) => sum + count, 0);
      const [largest] = kept;
      return [...Map.groupBy(holds, readerKeyOf).values()].flatMap((ofReader) => {
        const oldest = ofReader.reduce((left, right) => (left.sinceMs <= right.sinceMs ? left : right));
        const reader = this.readers.nameOf(oldest.readerId);
        const lag = ofReader.reduce((sum, hold) => sum + this.#endOf(hold.streamId) - Math.max(hold.position, hold.skippedTo), 0);
        return reader === null || largest === undefined ? [] : [{ oldest, reader, messages, lag, largest }];
      });
    });
    // An unreachable reader comes first, because the positions of the others may then be outdated.
    const unreachable = candidates.filter(({ oldest }) => oldest.isUnreachable);
    const ranked = unreachable.length > 0 ? unreachable : candidates;
    const [slowest] = ranked.sort((left, right) => right.messages - left.messages || right.lag - left.lag);
    if (slowest === undefined) return undefined;
    const { oldest, reader, messages, largest } = slowest;
    const bytes = Math.round(messages * (await this.#recordBytesOf(largest)));
    const idleMs = Math.max(0, Math.floor(nowMs() - oldest.sinceMs));
    return { ...reader, stream: oldest.stream, messages, bytes, idleMs, ...(oldest.isUnreachable && { unreachable: true }) };
  }

  /** Largest first. */
  #keptIn(name: string): Kept[] {
    return streamsOf(this.context.view, name)
      .map((entry) => ({ streamId: entry.streamId, count: this.#countFinished(entry) }))
      .filter(({ count }) => count > 0)
      .sort((left, right) => right.count - left.count);
  }

  /** Returns the offset up to which the queue would remove records. */
  #endOf(streamId: number): number {
    const { state } = this.context;
    return this.wouldThin(streamId) ? (state.cursors.get(streamId)?.position ?? 0) : state.floorOf(streamId);
  }

  #countFinished(entry: StreamEntry): number {
    const { streamId, startOffset } = entry;
    const floor = this.context.state.floorOf(streamId);
    const behindFloor = this.wouldThin(streamId) ? countBehindFloor(this.context, streamId).settled : 0;
    return floor - startOffset - thinnedCountIn(entry, startOffset, floor) + behindFloor;
  }

  /** Measuring may read the store, and metrics describe a queue often. So it is repeated only once a quarter more records are kept. */
  async #recordBytesOf(kept: Kept): Promise<number> {
    const known = this.#measured;
    if (known?.streamId === kept.streamId && kept.count <= 1.25 * known.count) return known.recordBytes;
    try {
      this.#measured = { ...kept, recordBytes: await this.context.cluster.bytesPerOffset(kept.streamId) };
    } catch (error) {
      // The description must work while the stream's owner is down.
      if (!isPicoError(error)) throw error;
    }
    return this.#measured?.recordBytes ?? 0;
  }
}
