/** The reply to the call `settle`, as it travels between nodes. A node of 0.10.0 sends only the stale receipts, unless there were results. */
import type { Settled } from "./queue-service.ts";

export type SettleReply = readonly string[] | Settled;

export function fromSettleReply(reply: SettleReply): Settled {
  return "stale" in reply ? reply : { stale: reply };
}
