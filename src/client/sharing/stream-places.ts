/**
 * Remembers which node takes the appends of each busy stream, or part of a topic. None of this is needed for correctness. It avoids declined appends, which
 * are slow: the server reports them only once the others of their request are durable.
 */
import { HASH_SPACE, partitionOf } from "../../domain/key-hash.ts";
import type { ClientClock } from "../core/environment.ts";
import type { Append } from "./append.ts";

const STREAMS_MAX = 10_000;
/** Shorter than a failover. An ordinary request would then find the new owner, while the old one may never respond. */
const PLACE_MS = 3000;
/** How long a stream or a topic whose entries a node cannot take keeps to ordinary requests. */
const EXCLUSION_MS = 10_000;
/** The layout of an elastic topic is not known here. With equal ranges this small, most lie within one segment. */
const RANGE_HASHES = HASH_SPACE / 256;

interface Place {
  /** Null if the stream needs ordinary requests. */
  address: string | null;
  untilMs: number;
  /** Set for a partitioned topic as a whole. */
  partitions?: number | undefined;
}

export class StreamPlaces {
  readonly #clock: ClientClock;
  readonly #ownAddress: () => string;
  readonly #byPath = new Map<string, Place>();
  /** In a cluster, the place of an unknown stream is not guessed. Its ordinary request finds its owner. */
  #isCluster = false;

  /** `ownAddress` returns the URL of the client's node. */
  constructor(clock: ClientClock, ownAddress: () => string) {
    this.#clock = clock;
    this.#ownAddress = ownAddress;
  }

  /** Returns the address at which the append can share a request, or null if it should make its own. */
  addressOf(append: Append): string | null {
    const nowMs = this.#clock.monotonicMs();
    const whole = this.#byPath.get(append.path);
    if (whole?.address === null && nowMs < whole.untilMs) return null;
    const place = this.#byPath.get(this.#partOf(append));
    if (place !== undefined && nowMs < place.untilMs) return place.address;
    return this.#isCluster ? null : this.#ownAddress();
  }

  noteStored(append: Append, address: string): void {
    const nowMs = this.#clock.monotonicMs();
    const place = this.#placeOf(this.#partOf(append));
    this.#isCluster ||= address !== this.#ownAddress();
    if (place.address === null && nowMs < place.untilMs) return;
    place.address = address;
    place.untilMs = nowMs + PLACE_MS;
  }

  notePartitions(path: string, partitions: number | undefined): void {
    this.#placeOf(path).partitions = partitions;
  }

  noteForwarded(path: string): void {
    this.#isCluster = true;
    this.exclude(path);
  }

  exclude(path: string): void {
    const place = this.#placeOf(path);
    place.address = null;
    place.untilMs = this.#clock.monotonicMs() + EXCLUSION_MS;
  }

  forget(append: Append): void {
    this.#byPath.delete(this.#partOf(append));
  }

  /** Returns the same name for appends that probably have the same owner. */
  #partOf({ path, topic }: Append): string {
    const keyHash = topic?.keyHash ?? null;
    if (keyHash === null) return path;
    const partitions = this.#byPath.get(path)?.partitions;
    return `${path}#${partitions === undefined ? Math.floor(keyHash / RANGE_HASHES) : partitionOf(keyHash, partitions)}`;
  }

  #placeOf(path: string): Place {
    const known = this.#byPath.get(path);
    if (known !== undefined) return known;
    if (this.#byPath.size >= STREAMS_MAX) this.#byPath.delete(this.#byPath.keys().next().value as string);
    const place: Place = { address: null, untilMs: Number.NEGATIVE_INFINITY };
    this.#byPath.set(path, place);
    return place;
  }
}
