/**
 * Keeps a scope's list of requests for erasures.
 *
 * Invariants:
 * - A request is removed only once it is gone, with its further requests. So one that is missing is gone.
 * - The id that the status shows changes only when every request is gone.
 */
import type { ErasureStage } from "../commands/erasure-commands.ts";
import { type ErasureRequest, type ErasureRequests, type ErasureScope, isBeingErased } from "../state/erasure.ts";
import { progressFinder } from "../state/request-progress.ts";
import type { View } from "../state/view.ts";
import type { MetadataState } from "../tables/state.ts";
import type { ApplyContext } from "./context.ts";
import { changeTableExport, tableExportOf } from "./table-scope.ts";

/** A request that is gone stays this long after it was stored, so that its client gets the final counts. */
const GONE_REQUEST_KEPT_MS = 3_600_000;
const GONE_REQUESTS_MAX = 2000;

export type NewRequest = Pick<ErasureRequest, "leader" | "isUnreadable" | "keyCount" | "target">;

export interface StageName {
  readonly scopeId: number;
  readonly erasureId: number;
  readonly stage: ErasureStage;
}

/** Whether the command names the current stage of the scope's latest erasure. */
export function isCurrentStage(view: View, { scopeId, erasureId, stage }: StageName): boolean {
  const erasure = tableExportOf(view, scopeId)?.erasure;
  return erasure?.id === erasureId && erasure.stage === stage;
}

export function changeRequests(state: MetadataState, scopeId: number, change: (request: ErasureRequest) => ErasureRequest): void {
  const requests = tableExportOf(state, scopeId)?.erasureRequests;
  if (requests !== undefined) changeTableExport(state, scopeId, { erasureRequests: { ...requests, list: requests.list.map(change) } });
}

/** They wait until an erasure starts. */
export function addRequests(context: ApplyContext, scopeId: number, requests: readonly NewRequest[]): void {
  const { state, atMs } = context;
  const scope = tableExportOf(state, scopeId) ?? {};
  const before = withoutOldRequests(context, scopeId, scope);
  const added = requests.map((request, at): ErasureRequest => {
    const requestId = before.lastRequestId + at + 1;
    return { ...request, requestId, storedAtMs: atMs, erasureId: null, recordCount: 0, payloadPeriod: null };
  });
  const erasureRequests = { ...before, lastRequestId: before.lastRequestId + added.length, list: [...before.list, ...added] };
  changeTableExport(state, scopeId, { erasureRequests });
}

/** Returns what the scope stores before it gets another request. */
function withoutOldRequests({ state, index, atMs }: ApplyContext, scopeId: number, scope: ErasureScope): ErasureRequests {
  const { erasure, erasureRequests: stored } = scope;
  if (stored === undefined) {
    const isJoined = erasure !== undefined && isBeingErased(scope);
    const shown = isJoined ? { shownId: erasure.id, shownSinceMs: erasure.startedAtMs } : { shownId: index, shownSinceMs: atMs };
    return { ...shown, firstShownRequestId: 1, lastRequestId: 0, list: [], earlier: [], followings: [], payloadFailure: "" };
  }
  const progressOf = progressFinder(scopeId, (id) => tableExportOf(state, id));
  const gone = stored.list.filter((request) => progressOf(request).stage === "done");
  // Nobody asks for the counts of a further request.
  const kept = gone.filter(({ leader, storedAtMs }) => leader === null && atMs < storedAtMs + GONE_REQUEST_KEPT_MS);
  const removed = new Set(gone).difference(new Set(kept.slice(-GONE_REQUESTS_MAX)));
  const list = stored.list.filter((request) => !removed.has(request));
  const erasureIds = new Set(list.map(({ erasureId }) => erasureId));
  const remaining = { ...stored, list, followings: stored.followings.filter(({ erasureId }) => erasureIds.has(erasureId)) };
  if (gone.length < stored.list.length || isBeingErased(scope)) return remaining;
  return { ...remaining, shownId: index, shownSinceMs: atMs, firstShownRequestId: stored.lastRequestId + 1 };
}
