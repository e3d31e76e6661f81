/**
 * Applies the command that gives a stream or topic its content type.
 *
 * Invariants:
 * - A type changes at most once, from the default to another.
 * - All segments of a topic have its type. A fork has its own, so it keeps it when its source changes.
 */
import { isDefaultType } from "../../lib/encoding/mime.ts";
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import type { ApplyContext } from "./context.ts";
import { streamsOfScope } from "./table-scope.ts";

export function applySetContentType({ state }: ApplyContext, { scopeId, contentType }: CommandOf<"set_content_type">): Outcome {
  const entries = streamsOfScope(state, scopeId);
  const [first] = entries;
  if (first === undefined) return rejected("unknown_stream");
  if (!isDefaultType(first.settings.contentType) || isDefaultType(contentType)) return done();
  const topic = state.topics.byId(scopeId);
  if (topic !== null) state.putTopic({ ...topic, settings: { ...topic.settings, contentType } });
  for (const entry of entries) state.putStream({ ...entry, settings: { ...entry.settings, contentType }, isRetyped: true });
  return done();
}
