/**
 * Applies the commands about payloads.
 *
 * Invariants:
 * - A period is closed only after its window has ended by the row's time, or after its scope is gone.
 * - A scope's entry is removed only after its stream or topic, whose id is never reused.
 */
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { firstOpenPeriod } from "../state/payload-scope.ts";
import type { View } from "../state/view.ts";
import type { ApplyContext } from "./context.ts";

/** Whether any record may still refer to the scope's payloads. A deleted stream counts for as long as forks retain it. */
export function scopeExists(view: Pick<View, "streamById" | "topics">, scopeId: number): boolean {
  return view.streamById(scopeId) !== null || view.topics.byId(scopeId) !== null;
}

export function applyNotePayloads({ state, atMs }: ApplyContext, { scopeId, period }: CommandOf<"note_payloads">): Outcome {
  if (!scopeExists(state, scopeId)) return rejected("unknown_stream");
  const firstOpen = firstOpenPeriod(atMs);
  const scope = state.payloadScope(scopeId) ?? { scopeId, lastPeriod: period, closedBelow: firstOpen, sweptBelow: firstOpen };
  state.putPayloadScope({ ...scope, lastPeriod: Math.max(scope.lastPeriod, period) });
  return done();
}

export function applyClosePayloads({ state, atMs }: ApplyContext, { scopeId, belowPeriod }: CommandOf<"close_payloads">): Outcome {
  const scope = state.payloadScope(scopeId);
  if (scope === null) return rejected("unknown_stream");
  if (belowPeriod > firstOpenPeriod(atMs) && scopeExists(state, scopeId)) return rejected("not_due");
  state.putPayloadScope({ ...scope, closedBelow: Math.max(scope.closedBelow, belowPeriod) });
  return done();
}

export function applyMarkPayloadsSwept({ state }: ApplyContext, { scopeId, belowPeriod }: CommandOf<"mark_payloads_swept">): Outcome {
  const scope = state.payloadScope(scopeId);
  if (scope === null) return rejected("unknown_stream");
  if (belowPeriod > scope.closedBelow) return rejected("not_due");
  state.putPayloadScope({ ...scope, sweptBelow: Math.max(scope.sweptBelow, belowPeriod) });
  return done();
}

export function applyForgetPayloads({ state }: ApplyContext, { scopeId }: CommandOf<"forget_payloads">): Outcome {
  if (state.payloadScope(scopeId) === null) return rejected("unknown_stream");
  if (scopeExists(state, scopeId)) return rejected("not_due");
  state.removePayloadScope(scopeId);
  return done();
}
