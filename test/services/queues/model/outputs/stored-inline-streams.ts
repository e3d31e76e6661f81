/** Finds the outputs and steps that queues keep in their state, by replaying their hidden streams. A request would load the queue. */
import { decodeStateRecord } from "../../../../../src/services/coordination/state-log.ts";
import { QUEUE_RECORD, QUEUE_RECORD_VERSION } from "../../../../../src/services/queues/state/format/record-format.ts";
import { InlineStreams } from "../../../../../src/services/queues/state/job-streams/inline-streams.ts";

export class StoredInlineStreams {
  /** By queue id, the `streams` as of the offset `next`. */
  #replays = new Map();
  /** The core whose records have been replayed. A restore may come before the next one. */
  #core = null;

  /** Returns the inline streams of all queues, as far as they are durable. */
  async read(core) {
    if (core !== this.#core) this.#replays = new Map();
    this.#core = core;
    const streams = [];
    for (const { streamId, name } of core.metadata.view.listStreams("queue ", null, Number.POSITIVE_INFINITY)) {
      streams.push(...(await this.#replay(streamId, name)).all());
    }
    return streams;
  }

  async #replay(streamId, name) {
    const { cluster, metadata } = this.#core;
    const [tail = 0] = (await cluster.requireTails(name)).values();
    const startOffset = metadata.view.streamById(streamId)?.startOffset ?? tail;
    const earlier = this.#replays.get(streamId);
    const replay = earlier !== undefined && earlier.next >= startOffset ? earlier : { streams: new InlineStreams(), next: startOffset };
    this.#replays.set(streamId, replay);
    while (replay.next < tail) {
      const page = await cluster.readRange(streamId, replay.next, tail);
      for (const { body } of page.records) {
        const { inline = [] } = QUEUE_RECORD.decode(decodeStateRecord(QUEUE_RECORD_VERSION, body, name));
        replay.streams.apply({ inline });
      }
      replay.next = page.next;
    }
    return replay.streams;
  }
}
