/**
 * Remembers which node takes the appends of each busy stream. None of this is needed for correctness. It avoids declined appends, which
 * are slow: the server reports them only once the others of their request are durable.
 */
import type { ClientClock } from "../core/environment.ts";

const STREAMS_MAX = 10_000;
/** Shorter than a failover. An ordinary request would then find the new owner, while the old one may never respond. */
const PLACE_MS = 3000;
/** For this long after a decline, more of the same kind are expected. */
const DECLINE_MS = 10_000;

interface Place {
  /** Null if the stream needs ordinary requests. */
  address: string | null;
  untilMs: number;
}

export class StreamPlaces {
  readonly #clock: ClientClock;
  readonly #base: string;
  readonly #byPath = new Map<string, Place>();
  /** Until this time, the place of an unknown stream is not guessed. Its ordinary request opens it, and finds its owner. */
  #guessesFromMs = Number.NEGATIVE_INFINITY;

  /** `base` is the client's URL. */
  constructor(clock: ClientClock, base: string) {
    this.#clock = clock;
    this.#base = base;
  }

  /** Returns the address at which the stream's next append can share a request, or null if it should make its own. */
  addressOf(path: string): string | null {
    const nowMs = this.#clock.monotonicMs();
    const place = this.#byPath.get(path);
    if (place !== undefined && nowMs < place.untilMs) return place.address;
    return nowMs < this.#guessesFromMs ? null : this.#base;
  }

  noteStored(path: string, address: string): void {
    const nowMs = this.#clock.monotonicMs();
    const place = this.#placeOf(path);
    if (place.address === null && nowMs < place.untilMs) return;
    place.address = address;
    place.untilMs = nowMs + PLACE_MS;
  }

  /** A lasting decline is for a topic, or for a stream whose requests the node forwards. */
  noteDeclined(path: string, { isLasting }: { readonly isLasting: boolean }): void {
    this.#guessesFromMs = this.#clock.monotonicMs() + DECLINE_MS;
    this.#byPath.delete(path);
    if (isLasting) this.#placeOf(path).untilMs = this.#guessesFromMs;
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
