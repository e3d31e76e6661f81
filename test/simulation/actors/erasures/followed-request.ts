/** How a client finds out how far its own request for an erasure has come. */
import type { ErasureMilestone, ErasureStatus } from "../../../../src/wire/erasure.ts";

/** A request has no `requestId` if the cluster had not enabled further erasures yet. */
export type FollowedRequest = Pick<ErasureStatus, "id" | "requestId">;

/** `status` is the response for the request's `requestId`, if it has one. */
export function milestoneOf({ id, requestId }: FollowedRequest, status: ErasureStatus): ErasureMilestone {
  if (requestId !== undefined || status.id === id) return status.milestone;
  return status.id > id ? "gone" : "started";
}
