/**
 * Works out how far a request has come. That is the earliest stage among its own erasure, its payloads and its further requests.
 *
 * No erasure ever waits for a further one, only its status does. So erasures whose copies go to each other's streams cannot deadlock.
 */
import { type ErasureStage, STAGE_NUMBERS } from "../commands/erasure-commands.ts";
import { type Erasure, type ErasureRequest, type ErasureScope, type Following, runningErasuresOf } from "./erasure.ts";

export interface RequestProgress {
  readonly stage: ErasureStage;
  /** The request that is in that stage, and its scope. It is the request itself, or a further one. */
  readonly request: ErasureRequest;
  readonly scope: ErasureScope;
  /** The erasure that it depends on. Undefined if it waits for payloads or for the erasure of a fork, or is done. */
  readonly erasure: Erasure | undefined;
}

export function isEarlierStage(stage: ErasureStage, other: ErasureStage): boolean {
  return STAGE_NUMBERS[stage] < STAGE_NUMBERS[other];
}

/** Prefers one that is failing if they are equally far, and otherwise the first. */
export function slowerOf(left: RequestProgress, right: RequestProgress): RequestProgress {
  if (left.stage === right.stage) return right.erasure?.isFailing && !left.erasure?.isFailing ? right : left;
  return isEarlierStage(right.stage, left.stage) ? right : left;
}

/** Returns a function for the progress of the scope's requests. It is valid until the view changes. */
export function progressFinder(
  scopeId: number,
  scopeOf: (scopeId: number) => ErasureScope | null,
): (request: ErasureRequest) => RequestProgress {
  const scope = scopeOf(scopeId) ?? {};
  const slowestByLeader = new Map<string, RequestProgress>();
  for (const furtherScopeId of new Set(scope.erasureRequests?.followings.flatMap(({ scopeIds }) => scopeIds))) {
    const furtherScope = scopeOf(furtherScopeId) ?? {};
    for (const request of furtherScope.erasureRequests?.list ?? []) {
      if (request.leader?.scopeId !== scopeId) continue;
      const key = leaderKey(request.leader.erasureId, request.leader.requestId);
      const progress = furtherProgressOf(furtherScope, request);
      slowestByLeader.set(key, slowerOf(slowestByLeader.get(key) ?? progress, progress));
    }
  }
  return (request) => {
    const own = ownProgressOf(scope, request);
    if (request.erasureId === null || request.leader !== null) return own;
    const keys = [leaderKey(request.erasureId, request.requestId), leaderKey(request.erasureId, null)];
    return keys.flatMap((key) => slowestByLeader.get(key) ?? []).reduce(slowerOf, own);
  };
}

export function followingOf({ erasureRequests }: ErasureScope, erasureId: number | null): Following | undefined {
  return erasureRequests?.followings.find((following) => following.erasureId === erasureId);
}

function ownProgressOf(scope: ErasureScope, request: ErasureRequest): RequestProgress {
  const running = runningErasuresOf(scope);
  if (request.erasureId === null) return { stage: request.isUnreadable ? "store" : "records", request, scope, erasure: running.at(-1) };
  const erasure = running.find(({ id }) => id === request.erasureId);
  const stage = erasure?.stage ?? "done";
  if (request.isUnreadable && isEarlierStage(stage, "store")) return { stage: "store", request, scope, erasure };
  if (request.payloadPeriod !== null && isEarlierStage("payloads", stage)) return { stage: "payloads", request, scope, erasure: undefined };
  return { stage, request, scope, erasure };
}

/** Further requests are made in the stage `readers`, and the stage of their leader must not go back. */
function furtherProgressOf(scope: ErasureScope, request: ErasureRequest): RequestProgress {
  const progress = ownProgressOf(scope, request);
  return progress.stage === "records" ? { ...progress, stage: "readers" } : progress;
}

function leaderKey(erasureId: number, requestId: number | null): string {
  return `${erasureId} ${requestId}`;
}
