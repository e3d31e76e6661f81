/** Describes one request, or all of a scope's requests that overlap, from the view. */
import { sourcesOf } from "../../metadata/apply/erased-streams.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import {
  type Erasure,
  type ErasureRequest,
  type ErasureRequests,
  type ErasureScope,
  type Following,
  isWithoutRequests,
} from "../../metadata/state/erasure.ts";
import { followingOf, isEarlierStage, progressFinder, type RequestProgress, slowerOf } from "../../metadata/state/request-progress.ts";
import type { View } from "../../metadata/state/view.ts";
import type { ErasureMilestone, ErasureStage, ErasureStatus } from "../../wire/erasure.ts";
import { ticketNote } from "./erased-payloads.ts";
import { combineFacts, listReached } from "./queue-copies.ts";
import { listUnreached, type StorageSetup } from "./unreached.ts";

/** The last milestone that an erasure has reached when it is in each stage. */
const MILESTONES: Readonly<Record<ErasureStage, ErasureMilestone>> = {
  records: "started",
  readers: "started",
  table: "started",
  payloads: "started",
  store: "unreadable",
  done: "gone",
};
const ABANDONED_COPIES =
  "the table or the forks of a stream of copies that was deleted while its erasure was failing; erase or delete them";

type Activity = Pick<ErasureStatus, "stage" | "note" | "isFailing">;

interface Summary extends Activity, Pick<ErasureStatus, "id" | "startedAtMs" | "keyCount" | "recordCount" | "requestId"> {
  /** One for each erasure that has served the requests, and has made further ones. */
  readonly followings?: readonly Following[];
}

const DONE: Activity = { stage: "done", note: "", isFailing: false };

/** Returns null if nothing was ever erased, or if the scope has not had that request. */
export function describeErasure(view: View, setup: StorageSetup, scopeId: number, requestId?: number): ErasureStatus | null {
  const scope = tableExportOf(view, scopeId);
  const summary = scope === null ? null : summarize(view, scopeId, scope, requestId);
  if (summary === null) return null;
  const { followings = [], ...shown } = summary;
  const sources = scope?.erasure?.sources ?? sourcesOf(view, scopeId);
  const facts = followings.flatMap((following) => following.copies ?? []);
  const copies = facts.length === 0 ? null : facts.reduce(combineFacts);
  const leavesCopies = requestId === undefined && scope?.erasure !== undefined && isWithoutRequests(scope.erasure);
  const unreached = listUnreached(view, setup, scopeId, { sources, copies, leavesCopies });
  return {
    ...shown,
    historyTag: `${scopeId}-${view.lossHistory.tag ?? 0}`,
    milestone: MILESTONES[shown.stage],
    reached: listReached(copies),
    unreached: followings.some(({ hasAbandonedCopies }) => hasAbandonedCopies) ? [ABANDONED_COPIES, ...unreached] : unreached,
  };
}

function summarize(view: View, scopeId: number, scope: ErasureScope, requestId: number | undefined): Summary | null {
  const { erasure, erasureRequests } = scope;
  if (erasureRequests === undefined) return erasure === undefined || requestId !== undefined ? null : summaryOfErasure(erasure);
  const progressOf = progressFinder(scopeId, (id) => tableExportOf(view, id));
  const shown = { id: erasureRequests.shownId, startedAtMs: erasureRequests.shownSinceMs };
  if (requestId === undefined) return { ...shown, ...summaryOfAll(scope, erasureRequests, progressOf) };
  if (requestId < 1 || requestId > erasureRequests.lastRequestId) return null;
  const request = erasureRequests.list.find((each) => each.requestId === requestId);
  // Only a request that has long been gone is removed.
  if (request === undefined) return { ...shown, ...DONE, requestId, keyCount: 0, recordCount: 0 };
  const { keyCount, recordCount } = request;
  const activity = activityOf(progressOf(request), requestId, scope);
  return { ...shown, ...activity, requestId, keyCount, recordCount, followings: followingsOf(scope, [request]) };
}

function summaryOfErasure({ id, startedAtMs, stage, keyCount, recordCount, note, isFailing }: Erasure): Summary {
  return { id, startedAtMs, stage, keyCount, recordCount, note, isFailing };
}

/** It is as far as the slowest request, so it is true for a client that does not name its own. */
function summaryOfAll(
  scope: ErasureScope,
  { list, firstShownRequestId }: ErasureRequests,
  progressOf: ReturnType<typeof progressFinder>,
): Omit<Summary, "id" | "startedAtMs"> {
  const requests = list.filter(({ requestId }) => requestId >= firstShownRequestId);
  const [first, ...others] = requests.map(progressOf);
  const slowest = first && others.reduce(slowerOf, first);
  let activity = slowest === undefined ? DONE : activityOf(slowest, slowest.request.requestId, scope);
  const { erasure } = scope;
  const joined = erasure !== undefined && isWithoutRequests(erasure) && erasure.stage !== "done" ? [erasure] : [];
  for (const { stage, note, isFailing } of joined) if (isEarlierStage(stage, activity.stage)) activity = { stage, note, isFailing };
  // A further request for dropped records is not something that was asked of this scope.
  const counted = [...joined, ...requests.filter(({ isUnreadable }) => !isUnreadable)];
  return {
    ...activity,
    keyCount: counted.reduce((sum, { keyCount }) => sum + keyCount, 0),
    recordCount: counted.reduce((sum, { recordCount }) => sum + recordCount, 0),
    followings: followingsOf(
      scope,
      requests.filter(({ leader }) => leader === null),
    ),
  };
}

function followingsOf(scope: ErasureScope, requests: readonly ErasureRequest[]): Following[] {
  const erasureIds = new Set(requests.map(({ erasureId }) => erasureId));
  return [...erasureIds].flatMap((erasureId) => followingOf(scope, erasureId) ?? []);
}

function activityOf(progress: RequestProgress, requestId: number, ownScope: ErasureScope): Activity {
  const { stage, scope, request } = progress;
  if (stage === "done") return DONE;
  const { note, isFailing } = noteOf(progress);
  if (scope === ownScope && request.requestId === requestId) return { stage, note, isFailing };
  return { stage, note: `erasing the copies that its queues have made${note === "" ? "" : `: ${note}`}`, isFailing };
}

function noteOf({ request, scope, erasure }: RequestProgress): Omit<Activity, "stage"> {
  if (erasure !== undefined && (erasure.isFailing || request.erasureId !== null)) return erasure;
  if (request.erasureId === null || request.payloadPeriod === null) return { note: "waiting for an earlier erasure", isFailing: false };
  const failure = scope.erasureRequests?.payloadFailure ?? "";
  return { note: failure === "" ? ticketNote(request.payloadPeriod) : failure, isFailing: failure !== "" };
}
