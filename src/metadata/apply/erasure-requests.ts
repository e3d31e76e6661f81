/**
 * Applies the commands about requests for erasures. One erasure serves all that wait.
 *
 * Invariant: an erasure starts only when the previous one has nothing left but to wait for the store. So those waits overlap.
 */
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { type ErasureScope, isBeingErased, isWithoutRequests, runningErasuresOf } from "../state/erasure.ts";
import { KEYS_ONLY } from "../state/erasure-requests.ts";
import type { View } from "../state/view.ts";
import type { ApplyContext } from "./context.ts";
import { canRewrite, refuseErasure } from "./erased-streams.ts";
import { beginErasure, postponeExpiry, withLowerEnds } from "./erasure.ts";
import { addRequests, changeRequests, isCurrentStage } from "./request-list.ts";
import { changeTableExport, tableExportOf } from "./table-scope.ts";

/** These limits are part of the command version. The first two are for the requests whose keys are still stored. */
export const UNFINISHED_REQUESTS_MAX = 2000;
export const UNFINISHED_KEYS_MAX = 100_000;
/** At up to two minutes each, this still lets an erasure start every second. */
const EARLIER_ERASURES_MAX = 128;

/** Returns the `requestId`. If too many wait, the rejection `erasing` has the `erasureId` that the status shows. */
export function applyRequestErasure(context: ApplyContext, command: CommandOf<"request_erasure">): Outcome {
  const { state, atMs } = context;
  const { scopeId, keyCount, target: keys, holderIds } = command;
  const refusal = refuseErasure(state, scopeId);
  if (refusal !== null) return refusal;
  const scope: ErasureScope = tableExportOf(state, scopeId) ?? {};
  const { list = [], shownId = 0, lastRequestId = 0 } = scope.erasureRequests ?? {};
  const unfinished = list.filter(({ leader, target }) => leader === null && target !== null);
  const keysInAll = unfinished.reduce((sum, request) => sum + request.keyCount, keyCount);
  if (unfinished.length >= UNFINISHED_REQUESTS_MAX || keysInAll > UNFINISHED_KEYS_MAX) return rejected("erasing", { erasureId: shownId });
  const target = { ...KEYS_ONLY, keys, requestedAtMs: atMs, holderIds };
  addRequests(context, scopeId, [{ leader: null, isUnreadable: false, keyCount, target }]);
  if (!isBeingErased(scope)) applyStartWaitingErasures(context, { type: "start_waiting_erasures", scopeId });
  return done({ requestId: lastRequestId + 1 });
}

/** Whether requests wait, and nothing is in their way. */
export function canStartWaitingErasures(view: View, scopeId: number): boolean {
  const scope = tableExportOf(view, scopeId);
  if (scope?.erasureRequests === undefined || !scope.erasureRequests.list.some(({ erasureId }) => erasureId === null)) return false;
  const running = runningErasuresOf(scope);
  if (running.length > EARLIER_ERASURES_MAX || running.some((each) => each.stage !== "store" || isWithoutRequests(each))) return false;
  return canRewrite(view, scopeId);
}

export function applyStartWaitingErasures(context: ApplyContext, { scopeId }: CommandOf<"start_waiting_erasures">): Outcome {
  const { state, index } = context;
  const scope = tableExportOf(state, scopeId);
  // The commands of one row share their index.
  if (scope?.erasureRequests === undefined || scope.erasure?.id === index) return rejected("not_due");
  if (!canStartWaitingErasures(state, scopeId)) return rejected("not_due");
  const list = scope.erasureRequests.list.map((request) => (request.erasureId === null ? { ...request, erasureId: index } : request));
  changeTableExport(state, scopeId, { erasureRequests: { ...scope.erasureRequests, list, earlier: runningErasuresOf(scope) } });
  beginErasure(context, scopeId, null);
  return done();
}

function laterPeriod(left: number | null, right: number | null): number | null {
  return left === null || right === null ? (left ?? right) : Math.max(left, right);
}

/** Neither number decreases, so the command can be repeated. */
export function applyAdvanceErasureRequests({ state }: ApplyContext, command: CommandOf<"advance_erasure_requests">): Outcome {
  if (!isCurrentStage(state, command)) return rejected("not_due");
  const findings = new Map(command.findings.map((found) => [found.requestId, found]));
  changeRequests(state, command.scopeId, (request) => {
    const found = findings.get(request.requestId);
    if (found === undefined) return request;
    const recordCount = Math.max(request.recordCount, found.recordCount);
    return { ...request, recordCount, payloadPeriod: laterPeriod(request.payloadPeriod, found.payloadPeriod) };
  });
  return done();
}

export function applyLowerErasureRequest({ state }: ApplyContext, command: CommandOf<"lower_erasure_request">): Outcome {
  if (!isCurrentStage(state, command)) return rejected("not_due");
  const lowered = new Map(command.ends.map(({ streamId, endOffset }) => [streamId, endOffset]));
  changeRequests(state, command.scopeId, (request) => {
    const { requestId, target } = request;
    if (requestId !== command.requestId || target === null) return request;
    const ranges = target.ranges
      .map((range) => ({ ...range, to: Math.min(range.to, lowered.get(range.streamId) ?? range.to) }))
      .filter(({ from, to }) => from < to);
    return { ...request, target: { ...target, keys: withLowerEnds(target.keys, command.ends), ranges } };
  });
  return done();
}

export function applyReportErasedPayloads(context: ApplyContext, command: CommandOf<"report_erased_payloads">): Outcome {
  const { state } = context;
  const { scopeId, failure } = command;
  const requests = tableExportOf(state, scopeId)?.erasureRequests;
  if (requests === undefined) return rejected("not_due");
  const requestIds = new Set(command.requestIds);
  const list = requests.list.map((each) => (requestIds.has(each.requestId) ? { ...each, target: null, payloadPeriod: null } : each));
  changeTableExport(state, scopeId, { erasureRequests: { ...requests, list, payloadFailure: failure } });
  postponeExpiry(context, scopeId);
  return done();
}
