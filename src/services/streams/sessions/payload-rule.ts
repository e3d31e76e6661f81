/**
 * Decides whether references to payloads may be appended. It runs in the turn that assigns their offsets, because checking an upload
 * can take long enough for its period to close. Pure.
 *
 * Invariant: a reference is in a stream of its own scope, has a timestamp in its period's window, and was assigned before this
 * node applied the close of that period. Sweeps rely on all three.
 */
import { PicoError } from "../../../lib/errors.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { scopeIdOf, windowOf } from "../../../metadata/state/payload-scope.ts";
import type { PayloadTerms } from "../stream-service.ts";

/** Returns null if the append may go ahead. `closedBelow` is that of the stream's scope. */
export function checkPayloads(terms: PayloadTerms, entry: StreamEntry, timestampMs: number, closedBelow: number): PicoError | null {
  for (const { scopeId, period, expiresAtMs } of terms.tickets) {
    if (scopeId !== scopeIdOf(entry)) {
      return new PicoError("foreign_ticket", `the payload ticket was not issued for ${entry.name}; reserve the payload for it`);
    }
    const { startMs, endMs } = windowOf(period);
    if (period < closedBelow || timestampMs >= Math.min(expiresAtMs, endMs)) return expiredTicket(expiresAtMs);
    if (timestampMs < startMs) {
      return new PicoError("expired_ticket", "the database's clock has gone back since the payload ticket was issued; reserve again");
    }
  }
  return terms.error;
}

export function expiredTicket(expiresAtMs: number): PicoError {
  const time = new Date(expiresAtMs).toISOString();
  return new PicoError("expired_ticket", `the payload ticket expired at ${time}; reserve and upload the payload again`);
}
