/** Tells a queue's description which reader keeps finished jobs stored. It asks no reader, so it is as recent as the queue's last trim. */
import { isPicoError } from "../../../lib/errors.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { ClusterReaders } from "../../readers/cluster-readers.ts";
import type { QueueContext } from "../messages/context.ts";
import type { SlowestReader } from "../queue-service.ts";
import { activeHoldsOf } from "./hold-format.ts";
import { timeWithoutProgressMs } from "./hold-rules.ts";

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
  ) {}

  /** If readers hold both the source and the dead letters, this reports the stream with more kept records. */
  async findSlowestReader(): Promise<SlowestReader | undefined> {
    const { state, view, queueId, nowMs } = this.context;
    if (!state.config.settings.trim) return undefined;
    const byStream = Map.groupBy(activeHoldsOf(view.streamById(queueId)), ({ stream }) => stream);
    const candidates = [...byStream].flatMap(([stream, holds]) => {
      const kept = this.#keptIn(stream);
      const messages = kept.reduce((sum, { count }) => sum + count, 0);
      return holds.flatMap((hold) => {
        const reader = this.readers.nameOf(hold.readerId);
        return reader === null || kept[0] === undefined ? [] : [{ hold, reader, messages, largest: kept[0] }];
      });
    });
    const [slowest] = candidates.sort((left, right) => right.messages - left.messages || left.hold.positionSum - right.hold.positionSum);
    if (slowest === undefined) return undefined;
    const { hold, reader, messages, largest } = slowest;
    const bytes = Math.round(messages * (await this.#recordBytesOf(largest)));
    return { ...reader, stream: hold.stream, messages, bytes, idleMs: timeWithoutProgressMs(view, hold, nowMs()) };
  }

  /** Largest first. */
  #keptIn(name: string): Kept[] {
    const { state, view } = this.context;
    return streamsOf(view, name)
      .map(({ streamId, startOffset }) => ({ streamId, count: state.floorOf(streamId) - startOffset }))
      .filter(({ count }) => count > 0)
      .sort((left, right) => right.count - left.count);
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
