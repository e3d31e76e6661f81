/**
 * Remembers which node takes the appends of each busy stream. None of this is needed for correctness. It avoids declined appends, which
 * are slow: the server reports them only once the others of their request are durable.
 */
import type { ClientClock } from "../core/environment.ts";

const STREAMS_MAX = 10_000;
/** Shorter than a failover. An ordinary request would then find the new owner, while the old one may never respond. */
const PLACE_MS = 3000;
/** How long a topic, or a stream whose entries cannot be forwarded, keeps to ordinary requests. */
const EXCLUSION_MS = 10_000;

interface Place {
  /** Null if the stream needs ordinary requests. */
  address: string | null;
  untilMs: number;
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

  /** Returns the address at which the stream's next append can share a request, or null if it should make its own. */
  addressOf(path: string): string | null {
    const nowMs = this.#clock.monotonicMs();
    const place = this.#byPath.get(path);
    if (place !== undefined && nowMs < place.untilMs) return place.address;
    return this.#isCluster ? null : this.#ownAddress();
  }

  noteStored(path: string, address: string): void {
    const nowMs = this.#clock.monotonicMs();
    const place = this.#placeOf(path);
    this.#isCluster ||= address !== this.#ownAddress();
    if (place.address === null && nowMs < place.untilMs) return;
    place.address = address;
    place.untilMs = nowMs + PLACE_MS;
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

  forget(path: string): void {
    this.#byPath.delete(path);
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
