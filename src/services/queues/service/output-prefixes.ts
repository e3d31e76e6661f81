/** Knows, from the view, the text with which the names of each queue's outputs begin. */
import { type EventSource, onOwnershipEvent } from "../../../metadata/log/ownership-events.ts";
import { compareNames } from "../../streams/listing/output-cursor.ts";
import { sourceOfQueue } from "../directory.ts";
import { outputPrefix } from "../output-streams.ts";
import { queueStreamName } from "../queue-service.ts";

interface Index {
  readonly sorted: readonly string[];
  readonly queueIds: ReadonlyMap<string, number>;
}

export class OutputPrefixes {
  /** Null until it is needed, and again after a queue has been created or deleted. */
  #cached: Index | null = null;

  constructor(private readonly metadata: EventSource) {
    const streamPrefix = queueStreamName("");
    onOwnershipEvent(metadata, (event) => {
      if (event.type === "layout_changed" && event.name.startsWith(streamPrefix)) this.#cached = null;
    });
  }

  /** In byte order. The same array is returned until the queues change. */
  all(): readonly string[] {
    return this.#index().sorted;
  }

  /** Returns null if the queue has been deleted. */
  queueIdOf(prefix: string): number | null {
    return this.#index().queueIds.get(prefix) ?? null;
  }

  #index(): Index {
    if (this.#cached !== null) return this.#cached;
    const queues = this.metadata.view.listStreams(queueStreamName(""), null, Number.POSITIVE_INFINITY);
    const queueIds = new Map(queues.map((queue) => [outputPrefix(sourceOfQueue(queue), queue.streamId), queue.streamId]));
    this.#cached = { sorted: [...queueIds.keys()].sort(compareNames), queueIds };
    return this.#cached;
  }
}
