/**
 * Limits the memory that a listener's responses hold while slow clients download them.
 *
 * Each request in flight has a share, which limits its page size. A response can exceed its share, because a page has at least
 * one record of any size and a list is as long as requested. Such a response reserves from a common budget until it has been
 * sent, and is rejected if that budget is exhausted. The idle timeout closes the connection of a stalled client, which releases
 * its reservation.
 *
 * Known limit: data that was read for a request that is then rejected stays in memory until it is garbage collected: 48 concurrent
 * requests for 30 MiB records take 1.4 GB for a second.
 */

import type { Server } from "bun";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { FairShares, type Holder } from "../../lib/fair-shares.ts";
import { PAGE_BYTES_DEFAULT, PAGE_BYTES_MAX } from "../limits.ts";
import { AMPLE_BUDGETS, type MemoryBudgets } from "./memory-budgets.ts";

/** Releases a reservation; idempotent. Null if nothing was reserved because the response fits its share. */
export type Release = (() => void) | null;

export type ResponseSizes = Pick<MemoryBudgets, "pagesBytes" | "largeResponsesBytes">;

/** What all views of one budget share. */
interface Reservations {
  bytes: number;
  readonly shares: FairShares;
  /** Those that have no completion event and must be polled. */
  readonly polled: Set<{ readonly release: () => void; readonly isSent: () => boolean }>;
}

export class ResponseBudget {
  readonly #server: Pick<Server<unknown>, "pendingRequests">;
  readonly #sizes: ResponseSizes;
  readonly #reserved: Reservations;
  #holder: Holder | null = null;

  constructor(
    server: Pick<Server<unknown>, "pendingRequests">,
    sizes: ResponseSizes = AMPLE_BUDGETS,
    reserved: Reservations = { bytes: 0, shares: new FairShares(), polled: new Set() },
  ) {
    this.#reserved = reserved;
    this.#server = server;
    this.#sizes = sizes;
  }

  /** Returns a view of this budget whose reservations also count against the holder's fair share. */
  heldBy(holder: Holder | null): ResponseBudget {
    if (holder === this.#holder) return this;
    const view = new ResponseBudget(this.#server, this.#sizes, this.#reserved);
    view.#holder = holder;
    return view;
  }

  /** The bytes that one request may hold without a reservation. Shrinks as more requests are in flight. */
  get shareBytes(): number {
    const share = Math.floor(this.#sizes.pagesBytes / Math.max(this.#server.pendingRequests, 1));
    return Math.min(Math.max(share, PAGE_BYTES_DEFAULT), PAGE_BYTES_MAX);
  }

  /** Throws `unavailable` if `reserve` would. Call it before spending time on encoding. */
  check(bytes: number): void {
    if (this.#fitsShare(bytes)) return;
    this.#releaseSent();
    const { bytes: reservedBytes, shares } = this.#reserved;
    const bytesMax = this.#sizes.largeResponsesBytes;
    if (reservedBytes === 0 || reservedBytes + bytes <= bytesMax) {
      if (shares.allows(this.#holder, bytes, bytesMax - reservedBytes)) return;
      throw unavailable("the token's large responses that are waiting for slow clients have used up its share of this node's memory");
    }
    throw new PicoError(
      "unavailable",
      `${reservedBytes} bytes of large responses are waiting for slow clients, and ${bytes} more would exceed the limit of ${bytesMax}; try again`,
      { retryAfterSeconds: 1 },
    );
  }

  /** Reserves `bytes`, or throws `unavailable`. Any size fits if nothing else is reserved. */
  reserve(bytes: number): Release {
    this.check(bytes);
    return this.reserveRegardless(bytes);
  }

  /** Like `reserve`, but never rejects. For a page that fit its share when it was read, in a response that has already begun. */
  reserveRegardless(bytes: number): Release {
    if (this.#fitsShare(bytes)) return null;
    this.#add(bytes);
    let isReserved = true;
    return () => {
      if (isReserved) this.#add(-bytes);
      isReserved = false;
    };
  }

  /** Like `reserve`, for a response without a completion event. `isSent` is polled when budget is needed. */
  reserveUntil(bytes: number, isSent: () => boolean): void {
    const release = this.reserve(bytes);
    if (release !== null) this.#reserved.polled.add({ release, isSent });
  }

  #add(bytes: number): void {
    this.#reserved.bytes += bytes;
    this.#reserved.shares.add(this.#holder, bytes);
  }

  #releaseSent(): void {
    for (const reservation of this.#reserved.polled) {
      if (!reservation.isSent()) continue;
      reservation.release();
      this.#reserved.polled.delete(reservation);
    }
  }

  #fitsShare(bytes: number): boolean {
    return bytes <= PAGE_BYTES_DEFAULT || bytes <= this.shareBytes;
  }
}
