/**
 * Applies the command that changes the options of a stream or topic.
 *
 * Invariants:
 * - All segments of a topic have its options. A fork has its own.
 * - Neither an elastic topic, nor a stream that is or has a fork, is compacted.
 */
import type { Outcome, StreamSettings } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { changeRetention, withRetention } from "../commands/retention.ts";
import { isCompacted, withOptions } from "../commands/stream-options.ts";
import type { ApplyContext } from "./context.ts";
import { streamsOfScope } from "./table-scope.ts";

/** Any live registration can propose it. Takes time in proportion to the number of segments. */
export function applySetOptions({ state }: ApplyContext, { scopeId, options, retention }: CommandOf<"set_options">): Outcome {
  const entries = streamsOfScope(state, scopeId);
  const [first] = entries;
  if (first === undefined) return rejected("unknown_stream");
  const topic = state.topics.byId(scopeId);
  const before = first.settings;
  const settings = withOptions<StreamSettings>(withRetention(before, changeRetention(before.retention, retention)), options);
  if (isCompacted(settings)) {
    if (topic !== null && topic.scaling !== null) return rejected("topic_state");
    if (first.fork !== null || first.forkCount > 0) return rejected("fork_source");
  }
  if (topic !== null) state.putTopic({ ...topic, settings });
  for (const entry of entries) state.putStream({ ...entry, settings });
  return done();
}
