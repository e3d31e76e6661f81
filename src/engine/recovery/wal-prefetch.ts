/**
 * Prefetches the WAL of a node that is about to be fenced while its failover timeout runs out, so that the takeover has
 * little left to read before it writes the tombstone. Prefetching writes nothing, decides nothing and blocks nothing.
 *
 * Invariant: it reads one WAL at a time and caches at most a takeover's budget of it. After `take`, the recovery owns
 * those bytes.
 *
 * Known limit: prefetched segments that the recovery does not need stay in memory until it ends.
 * If the store loses durable segments between the prefetch and the fence, two recovering nodes may disagree on where the WAL ends.
 */

import { type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { InvariantError } from "../../lib/assert.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { type PrefetchedWal, startPrefetch, type TakeoverOptions } from "./wal-takeover.ts";

export class WalPrefetcher {
  #current: { readonly registration: RegistrationName; readonly scan: PrefetchedWal; readonly end: AbortController } | null = null;

  constructor(
    private readonly deps: Pick<TakeoverOptions, "store" | "clock" | "random" | "budgets">,
    private readonly onFatal: (error: unknown) => void,
  ) {}

  /** Starts prefetching the suspect's WAL, unless it already has, and discards any other prefetch. Null stops prefetching. */
  setTarget(suspect: Pick<RegistrationEntry, "name" | "committedNumber"> | null): void {
    if (sameRegistration(suspect?.name ?? null, this.#current?.registration ?? null)) return;
    this.#current?.end.abort();
    this.#current = null;
    if (suspect === null) return;
    const { name: registration, committedNumber: position } = suspect;
    const end = new AbortController();
    const scan = startPrefetch({ ...this.deps, registration, position, signal: end.signal }, (error) => {
      // Other errors are ignored: the takeover reads the rest and hits them itself.
      if (error instanceof InvariantError) this.onFatal(error);
    });
    this.#current = { registration, scan, end };
  }

  /** Stops prefetching and hands over what was read of the registration's WAL. Returns null if it was not being prefetched. */
  take(victim: RegistrationName): PrefetchedWal | null {
    const current = this.#current;
    if (current === null || !sameRegistration(current.registration, victim)) return null;
    this.setTarget(null);
    return current.scan;
  }
}
