/** Forwards the parts of a shared append with the client's token, so that each owner checks and counts its entries like a client's. */
import { unavailable } from "../../../lib/errors.ts";
import { readAppendOutcomes } from "../../../wire/many-streams.ts";
import { type Exchange, holderOf } from "../server/exchange.ts";
import type { RequestBodies } from "../server/request-body.ts";
import type { SendPart } from "./forwarded-entries.ts";
import type { RequestForwarder } from "./forwarder.ts";

/** These come before any entry is decided. The ordinary appends then report the reason. */
const REJECTION_STATUSES: readonly number[] = [401, 403, 413, 429];

export function partSender(forwarder: RequestForwarder, bodies: RequestBodies, exchange: Exchange): SendPart {
  return async (owner, body) => {
    const holder = holderOf(exchange);
    if (bodies.isFull(holder)) throw unavailable("this node has no memory to forward the entries");
    bodies.charge(body.length, holder);
    try {
      const headers = { ...exchange.headers, "accept-encoding": undefined };
      const response = await forwarder.forward({ ...exchange, headers, body }, owner);
      // The entries of a response that breaks off may be stored, so its failure must not count as a rejection.
      const bytes = await response.bytes().catch(() => null);
      if (REJECTION_STATUSES.includes(response.status)) throw unavailable(`the owner has responded with ${response.status}`);
      return response.status === 200 && bytes !== null ? (readAppendOutcomes(bytes) ?? []) : [];
    } finally {
      bodies.charge(-body.length, holder);
    }
  };
}
