/** Applies commands that change cluster-wide values: the GC hold and the id counters. */

import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done } from "../commands/outcome.ts";
import type { ApplyContext } from "./context.ts";

export function applyGcHold({ state }: ApplyContext, command: CommandOf<"hold_removal">): Outcome {
  state.putCounters({ gcHeldUntilMs: command.untilMs });
  return done();
}

/** Never lowers a counter, so ids are not reused. */
export function applyRaiseIds({ state }: ApplyContext, command: CommandOf<"raise_ids">): Outcome {
  const { nextStreamId, nextObjectId } = state.counters;
  state.putCounters({
    nextStreamId: Math.max(nextStreamId, command.nextStreamId),
    nextObjectId: Math.max(nextObjectId, command.nextObjectId),
  });
  return done();
}
