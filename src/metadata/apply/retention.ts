/**
 * Applies the commands that change a stream's retention and that trim it accordingly.
 *
 * Invariant: a retention trim takes effect only under the limits that it was computed for, and only if the records that it
 * removes for their age are that old at the row's time. A trim in flight therefore cannot outlive a longer retention, and a
 * node whose estimate of the database's clock is ahead cannot trim early.
 */

import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { changeRetention, sameRetention, withRetention } from "../commands/retention.ts";
import { retentionInForce } from "../commands/stream-options.ts";
import { recordCountBelow } from "../state/thinned-base.ts";
import type { ApplyContext } from "./context.ts";
import { isRejection, ownedOrUnownedStream, ownedStream } from "./stream.ts";

export function applySetRetention(context: ApplyContext, command: CommandOf<"set_retention">): Outcome {
  const entry = ownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  if (entry.segment !== undefined) return rejected("topic_state");
  const retention = changeRetention(entry.settings.retention, command.change);
  context.state.putStream({ ...entry, settings: withRetention(entry.settings, retention) });
  return done();
}

/** Returns `trimmedCount`, the number of records removed. Any live registration can trim an unowned stream. */
export function applyRetentionTrim(context: ApplyContext, command: CommandOf<"trim_for_retention">): Outcome {
  const { startOffset, retention, olderThanMs } = command;
  const entry = ownedOrUnownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  if (!sameRetention(retentionInForce(entry.settings), retention)) return rejected("not_due");
  const isDue = olderThanMs === null ? retention.bytes !== null : retention.ms !== null && olderThanMs <= context.atMs - retention.ms;
  if (!isDue) return rejected("not_due");
  if (startOffset > entry.startOffset) context.state.putStream({ ...entry, startOffset });
  return done({ trimmedCount: recordCountBelow(entry, startOffset) });
}
