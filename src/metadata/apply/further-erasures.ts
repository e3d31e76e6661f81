/**
 * Stores the further requests of an erasure, and keeps them from getting lost in a delete.
 *
 * Invariant: a further request is in a scope that its leader lists, until it is done. If that scope is deleted first, the leader's own
 * scope gets a request for the deleted records in its place.
 */
import type { Outcome } from "../commands/command.ts";
import { ALL_OFFSETS, type FurtherErasure } from "../commands/erasure-commands.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { isHiddenStream } from "../state/entries.ts";
import {
  type Following,
  hasRecordsElsewhere,
  isBeingErased,
  isScopeFailing,
  type Leader,
  preventsDelete,
  unfinishedRequestsOf,
} from "../state/erasure.ts";
import { KEYS_ONLY } from "../state/erasure-requests.ts";
import { followingOf } from "../state/request-progress.ts";
import type { View } from "../state/view.ts";
import type { MetadataState } from "../tables/state.ts";
import type { ApplyContext } from "./context.ts";
import { refuseErasure, renewGenerations } from "./erased-streams.ts";
import { addRequests, isCurrentStage, type NewRequest } from "./request-list.ts";
import { changeTableExport, streamsOfScope, tableExportOf } from "./table-scope.ts";

type LeadingErasure = Omit<Leader, "requestId">;

const NO_KEYS = { salt: "", digests: [], ends: [] } as const;

/** A new lease holder may repeat some further requests, which then find nothing. */
export function applyFollowErasure(context: ApplyContext, command: CommandOf<"follow_erasure">): Outcome {
  const { state } = context;
  const { scopeId, erasureId, copies } = command;
  const scope = tableExportOf(state, scopeId);
  if (scope?.erasureRequests === undefined || !isCurrentStage(state, command)) return rejected("not_due");
  if ((followingOf(scope, erasureId)?.copies ?? null) !== null) return rejected("not_due");
  const byScope = Map.groupBy(command.further, (further) => further.scopeId);
  for (const [furtherScopeId, further] of byScope) {
    const refusal = refuseErasure(state, furtherScopeId);
    const removesRecords = further.some((each) => (each.copies ?? each.ranges) !== undefined);
    if (removesRecords && refusal?.applied === false && refusal.code === "protected") return refusal;
  }

  const leader = { scopeId, erasureId };
  const targets = new Map(scope.erasureRequests.list.map(({ requestId, target }) => [requestId, target]));
  for (const [furtherScopeId, further] of byScope) {
    if (streamsOfScope(state, furtherScopeId).length === 0) {
      const dropped = [{ streamId: furtherScopeId, endOffset: ALL_OFFSETS }, ...further.flatMap((each) => each.dropped ?? [])];
      // The ids of a deleted stream's bases and of a deleted topic's segments are not known.
      const dropsDeleted = further.some((each) => each.copies !== undefined || each.dropsDeleted === true);
      addFurther(context, leader, scopeId, [toRequest(leader, { scopeId, dropped, dropsDeleted }, null)]);
      continue;
    }
    const requests = further.map((each) => toRequest(leader, each, targets.get(each.copies?.requestId ?? 0) ?? null));
    addFurther(context, leader, furtherScopeId, requests);
  }
  changeFollowing(state, leader, (following) => ({ ...following, copies }));
  return done();
}

/** Like `preventsDelete`, but a user's request also refuses a delete until its further requests are done, unless one is failing. */
export function refusesDelete(view: View, scopeId: number): boolean {
  const scope = tableExportOf(view, scopeId);
  if (scope === null || isScopeFailing(scope)) return false;
  if (preventsDelete(scope)) return true;
  const furtherScopeIds = new Set(scope.erasureRequests?.followings.flatMap(({ scopeIds }) => scopeIds));
  const unfinished = [...furtherScopeIds]
    .flatMap((id) => tableExportOf(view, id) ?? [])
    .filter((further) => unfinishedRequestsOf(further).some(({ leader }) => leader?.scopeId === scopeId));
  return unfinished.length > 0 && !unfinished.some(isScopeFailing);
}

/** Gives up the erasures of a scope that is about to be deleted. Its forks outlive it, and may have lost records already. */
export function abandonErasures(context: ApplyContext, scopeId: number): void {
  const { state } = context;
  const before = tableExportOf(state, scopeId);
  if (before === null || !isBeingErased(before)) return;
  if (before.erasure?.stage === "records") renewGenerations(state, scopeId, before.erasure);
  const { erasure: _erasure, erasureRequests: _requests, ...scope } = tableExportOf(state, scopeId) ?? before;
  if ("topicId" in scope) state.putTopic(scope);
  else state.putStream(scope);

  const entries = streamsOfScope(state, scopeId);
  const streamIds = entries.flatMap(({ streamId, base }) => (base === undefined ? [streamId] : [streamId, base.streamId]));
  const own = [...new Set([scopeId, ...streamIds])].map((streamId) => ({ streamId, endOffset: ALL_OFFSETS }));
  const byLeader = Map.groupBy(unfinishedRequestsOf(before), ({ leader }) => `${leader?.scopeId} ${leader?.erasureId}`);
  for (const requests of byLeader.values()) {
    const leader = requests[0]?.leader ?? null;
    if (leader === null || leader.scopeId === scopeId || tableExportOf(state, leader.scopeId)?.erasureRequests === undefined) continue;
    if (streamsOfScope(state, leader.scopeId).length === 0) continue;
    const dropped = [...own, ...requests.flatMap(({ target }) => target?.dropped ?? [])];
    // A user's stream may have had earlier bases or segments.
    const dropsDeleted = !entries.every(isHiddenStream) || requests.some(({ target }) => target?.dropsDeleted);
    addFurther(context, leader, leader.scopeId, [toRequest(leader, { scopeId: leader.scopeId, dropped, dropsDeleted }, null)]);
    if (hasRecordsElsewhere(before)) changeFollowing(state, leader, (following) => ({ ...following, hasAbandonedCopies: true }));
  }
}

/** `original` is the target of the request whose copies it erases. */
function toRequest({ scopeId, erasureId }: LeadingErasure, further: FurtherErasure, original: NewRequest["target"]): NewRequest {
  const { copies, ranges = [], dropped = [], dropsDeleted = false } = further;
  const keys = copies === undefined || original === null ? NO_KEYS : { ...original.keys, ends: copies.ends };
  const requestedAtMs = original?.requestedAtMs ?? 0;
  return {
    leader: { scopeId, erasureId, requestId: copies?.requestId ?? null },
    isUnreadable: copies === undefined && ranges.length === 0,
    keyCount: 0,
    target: { ...KEYS_ONLY, keys, requestedAtMs, copiesOf: copies?.copiesOf ?? null, ranges, dropped, dropsDeleted },
  };
}

function addFurther(context: ApplyContext, leader: LeadingErasure, scopeId: number, requests: readonly NewRequest[]): void {
  addRequests(context, scopeId, requests);
  changeFollowing(context.state, leader, (following) => ({ ...following, scopeIds: [...new Set([...following.scopeIds, scopeId])] }));
}

function changeFollowing(state: MetadataState, { scopeId, erasureId }: LeadingErasure, change: (following: Following) => Following): void {
  const requests = tableExportOf(state, scopeId)?.erasureRequests;
  if (requests === undefined) return;
  const before = followingOf({ erasureRequests: requests }, erasureId);
  const changed = change(before ?? { erasureId, scopeIds: [], copies: null, hasAbandonedCopies: false });
  const followings = [...requests.followings.filter((following) => following !== before), changed];
  changeTableExport(state, scopeId, { erasureRequests: { ...requests, followings } });
}
