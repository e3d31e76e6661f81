/**
 * What a connection's earlier fetches have found out about its partitions, so that the next one reads only those that have changed.
 * A client that uses fetch sessions (KIP-227) also sends and gets only those. Any other client names all its partitions each time.
 *
 * Invariant: a partition is either due, or its consumer is at its tail and that tail is watched.
 */
import type { RequestBody, ResponseBody } from "../wire/frames.ts";
import type { TailWatch, TailWatches, Watcher } from "./tail-watches.ts";

export type FetchPartition = RequestBody<"Fetch">["topics"][number]["partitions"][number];
export type PartitionResponse = ResponseBody<"Fetch">["responses"][number]["partitions"][number];

export class SessionPartition implements Watcher {
  /** Its stream and the end of its records when it was last opened. The end is -1 if it has to be opened again. */
  streamId = 0;
  end = -1;
  /** What the consumer was last told, without the records. */
  reported: PartitionResponse | null = null;
  /** What has been prefetched from the requested offset on. */
  prefetch: { readonly bytes: number; readonly atMs: number } | null = null;
  watch: TailWatch | null = null;
  /** The number of the last request that named it. */
  namedIn = 0;

  constructor(
    private readonly session: FetchSession,
    readonly topic: string,
    public request: FetchPartition,
  ) {}

  onChanged(): void {
    this.watch = null;
    this.session.markDue(this);
    this.session.onChanged?.(this);
  }
}

export class FetchSession {
  /** When all its partitions were last noted as in use. */
  useNotedAtMs = Number.NEGATIVE_INFINITY;
  /** 0 unless the client has asked for a session. */
  id = 0;
  nextEpoch = 0;
  /** The number of partitions. */
  size = 0;
  readonly due = new Set<SessionPartition>();
  /** Set by the request in progress. */
  onChanged: ((partition: SessionPartition) => void) | null = null;
  /** Partitions take turns in the order of their stream ids, in which they are also stored. The next response starts at this one. */
  nextStreamId = 0;
  /** When a response last had no room for a partition. */
  filledMs = Number.NEGATIVE_INFINITY;
  /** How many offsets it last took to reach a partition's limit. */
  fullPage: { readonly topic: string; readonly offsetCount: number } | null = null;
  readonly #topics = new Map<string, Map<number, SessionPartition>>();
  #requestCount = 0;
  #isolationLevel = 0;

  constructor(readonly watches: TailWatches) {}

  get partitions(): SessionPartition[] {
    return [...this.#topics.values()].flatMap((partitions) => [...partitions.values()]);
  }

  /** Applies a request, and returns the partitions that it names. As in Kafka, the last entry for a partition counts. */
  update({ topics, forgottenTopicsData, sessionEpoch, isolationLevel }: RequestBody<"Fetch">): SessionPartition[] {
    if (isolationLevel !== this.#isolationLevel) this.invalidate();
    this.#isolationLevel = isolationLevel;
    const number = ++this.#requestCount;
    const named: SessionPartition[] = [];
    for (const { topic, partitions } of topics) {
      const known = this.#topics.get(topic) ?? new Map<number, SessionPartition>();
      if (partitions.length > 0) this.#topics.set(topic, known);
      for (const request of partitions) {
        const partition = this.#put(known, topic, request);
        if (partition.namedIn !== number) named.push(partition);
        partition.namedIn = number;
      }
    }
    if (sessionEpoch > 0) {
      for (const { topic, partitions } of forgottenTopicsData) for (const index of partitions) this.#remove(topic, index);
    } else if (named.length < this.size) {
      for (const { topic, request, namedIn } of this.partitions) if (namedIn !== number) this.#remove(topic, request.partition);
    }
    return named;
  }

  markDue(partition: SessionPartition): void {
    if (partition.watch !== null) this.watches.remove(partition, partition.watch);
    partition.watch = null;
    this.due.add(partition);
  }

  /** Ends all watches, and makes the next request open every partition. */
  invalidate(): void {
    for (const partition of this.partitions) {
      partition.end = -1;
      this.markDue(partition);
    }
  }

  clear(): void {
    for (const { topic, request } of this.partitions) this.#remove(topic, request.partition);
    this.id = 0;
  }

  #put(known: Map<number, SessionPartition>, topic: string, request: FetchPartition): SessionPartition {
    let partition = known.get(request.partition);
    if (partition === undefined) {
      partition = new SessionPartition(this, topic, request);
      known.set(request.partition, partition);
      this.size += 1;
    } else if (partition.request.fetchOffset === request.fetchOffset && partition.request.partitionMaxBytes === request.partitionMaxBytes) {
      return partition;
    }
    partition.request = request;
    partition.prefetch = null;
    this.markDue(partition);
    return partition;
  }

  #remove(topic: string, index: number): void {
    const known = this.#topics.get(topic);
    const partition = known?.get(index);
    if (known === undefined || partition === undefined) return;
    if (partition.watch !== null) this.watches.remove(partition, partition.watch);
    this.due.delete(partition);
    this.size -= 1;
    known.delete(index);
    if (known.size === 0) this.#topics.delete(topic);
  }
}
