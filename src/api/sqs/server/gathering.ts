/**
 * Lets the small requests that arrive in one turn of the event loop begin together, at its end. They then pass through each step side by
 * side, while its code is in the processor's caches, and can share their calls to a queue (`merged-calls.ts`). Served one by one between
 * the reads of their sockets, they take a third more CPU time.
 */

import type { Clock } from "../../../lib/clock.ts";
import { KIB } from "../../../lib/units.ts";
import type { ExchangeHandler } from "../../http/server/exchange.ts";

/** No budget counts a body while its request waits here. */
const GATHERED_BYTES_MAX = 16 * KIB;

export function gatherRequests(clock: Pick<Clock, "soon">, handle: ExchangeHandler): ExchangeHandler {
  let endOfTurn: Promise<void> | null = null;
  const awaitEndOfTurn = (): Promise<void> =>
    new Promise((resolve) => {
      clock.soon(() => {
        endOfTurn = null;
        resolve();
      });
    });
  return (exchange) => {
    const isSmall = Number(exchange.headers["content-length"]) <= GATHERED_BYTES_MAX;
    if (!isSmall) return handle(exchange);
    endOfTurn ??= awaitEndOfTurn();
    return endOfTurn.then(() => handle(exchange));
  };
}
