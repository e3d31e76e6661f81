/** The records of an append that refer to payloads. */
import { PicoError } from "../../../lib/errors.ts";
import type { CheckedRecords, SentRecord } from "../../../services/payloads/payload-service.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import type { Exchange } from "../server/exchange.ts";
import { suspendIdleTimer } from "../server/listener.ts";
import type { ProtocolContext } from "./context.ts";

export function hasTickets(records: readonly SentRecord[]): boolean {
  return records.some(hasTicket);
}

function hasTicket(record: SentRecord): boolean {
  return record.ticket !== undefined;
}

/** If the store reports no checksum, the node reads the whole payload, which can take longer than the idle timeout. */
export function checkTickets(context: ProtocolContext, exchange: Exchange, records: readonly SentRecord[]): Promise<CheckedRecords> {
  const resume = suspendIdleTimer(context, exchange);
  return context.payloads.check(records, exchange.request.signal).finally(resume);
}

/** A ticket names a stream that exists, so it cannot be part of a create. */
export function rejectTickets(records: readonly SentRecord[]): void {
  if (!hasTickets(records)) return;
  throw new PicoError("bad_request", "a stream cannot be created with a payload; create it, then reserve and append the payload", {
    what: PICO_HEADERS.payload,
  });
}
