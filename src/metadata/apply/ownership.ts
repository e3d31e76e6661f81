/**
 * Applies commands that change a stream's owner: acquire, release, hand-over, and the start and finish of a transfer.
 *
 * Invariants:
 * - A stream has at most one owner. Only an unowned stream can be acquired. Only the owner can release or hand over a stream,
 *   and only after its committed WAL position covers the stream's last entry.
 * - Release, acquire and hand-over preserve the deadline, so a change of owner never shortens a stream's lifetime.
 * - A transfer is pending until the target owns the stream, the transfer's deadline passes, or either node is gone.
 */

import { sameRegistration } from "../../domain/identity/registration.ts";
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import type { RegistrationEntry, StreamEntry } from "../state/entries.ts";
import { isBeingErased } from "../state/erasure.ts";
import type { View } from "../state/view.ts";
import { type MetadataState, ttlMsOf } from "../tables/state.ts";
import type { ApplyContext } from "./context.ts";
import { dropStream } from "./removal.ts";
import { isRejection, ownedStream } from "./stream.ts";

/**
 * Returns the `streamEpoch`. If the stream is past its deadline, `acquire_stream` deletes it and rejects with `expired`. Acquiring a
 * stream that the proposer already owns succeeds and changes nothing.
 */
export function applyAcquire(
  { state, atMs, proposer }: ApplyContext,
  command: CommandOf<"acquire_stream" | "acquire_expired_stream">,
): Outcome {
  const entry = state.streamById(command.streamId);
  if (entry === null || entry.isDeleted) return rejected("unknown_stream");
  const owner = state.ownerOf(entry);
  if (owner?.recovering) return rejected("owner_in_recovery");
  if (owner !== null) {
    return sameRegistration(owner.owner.name, proposer.name) ? done({ streamEpoch: entry.streamEpoch }) : rejected("owned");
  }
  const deadlineMs = state.unownedDeadlineMs(entry);
  if (deadlineMs !== null && atMs >= deadlineMs && command.type === "acquire_stream" && !isBeingErased(entry)) {
    dropStream(state, entry, "expired");
    return rejected("expired");
  }
  if (isTransferPending(state, entry, atMs) && entry.transfer?.toNodeId !== proposer.name.nodeId) return rejected("transfer_pending");
  const streamEpoch = entry.streamEpoch + 1;
  state.putStream({
    ...entry,
    owner: proposer.name,
    streamEpoch,
    deadlineMs: ttlMsOf(entry.settings) === null ? null : deadlineMs,
    transfer: null,
  });
  return done({ streamEpoch });
}

/** Rejected with `wal_position` and `committedNumber` if the committed position does not cover the stream's last entry. */
export function applyRelease(context: ApplyContext, command: CommandOf<"release_stream">): Outcome {
  const { state, atMs, proposer } = context;
  const entry = ownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  const { committedNumber } = proposer;
  if (command.walNumber > committedNumber) return rejected("wal_position", { committedNumber });
  state.putStream({ ...entry, owner: null, deadlineMs: releasedDeadlineMs(state, entry, command.deadlineMs, atMs) });
  return done();
}

/** Rejected unless `to` is live and is the transfer's target. Checks the WAL position as a release does. */
export function applyHandOver(context: ApplyContext, command: CommandOf<"hand_over_stream">): Outcome {
  const { state, atMs, proposer } = context;
  const entry = ownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  const { committedNumber } = proposer;
  if (command.walNumber > committedNumber) return rejected("wal_position", { committedNumber });
  if (entry.transfer?.toNodeId !== command.to.nodeId) return rejected("no_transfer");
  if (state.registration(command.to)?.state !== "live") return rejected("unknown_registration");
  const deadlineMs = releasedDeadlineMs(state, entry, Math.min(Number.MAX_SAFE_INTEGER, atMs + command.remainingMs), atMs);
  state.putStream({ ...entry, owner: command.to, streamEpoch: entry.streamEpoch + 1, deadlineMs, transfer: null });
  return done();
}

export function applyStartTransfer({ state, atMs }: ApplyContext, command: CommandOf<"start_transfer">): Outcome {
  const entry = state.streamById(command.streamId);
  if (entry === null || entry.isDeleted) return rejected("unknown_stream");
  const owner = state.ownerOf(entry);
  if (owner?.recovering) return rejected("owner_in_recovery");
  if (isTransferPending(state, entry, atMs)) return rejected("transfer_pending");
  const target = liveRegistrationOf(state, command.toNodeId);
  if (target === null) return rejected("unknown_node");
  if (owner !== null && sameRegistration(owner.owner.name, target.name)) return rejected("owned");
  state.putStream({ ...entry, transfer: { toNodeId: command.toNodeId, deadlineMs: command.deadlineMs } });
  return done();
}

/** Cancels a transfer. The owner and the target may do so at any time, other nodes only once it is no longer pending. */
export function applyFinishTransfer({ state, atMs, proposer }: ApplyContext, command: CommandOf<"finish_transfer">): Outcome {
  const entry = state.streamById(command.streamId);
  if (entry === null || entry.isDeleted) return rejected("unknown_stream");
  if (entry.transfer === null) return rejected("no_transfer");
  const owner = state.ownerOf(entry);
  const isParticipant =
    entry.transfer.toNodeId === proposer.name.nodeId || (owner !== null && sameRegistration(owner.owner.name, proposer.name));
  if (!isParticipant && isTransferPending(state, entry, atMs)) return rejected("transfer_pending");
  state.putStream({ ...entry, transfer: null });
  return done();
}

/** Whether the stream is being transferred to another node at database time `atMs`. */
export function isTransferPending(state: View, entry: StreamEntry, atMs: number): boolean {
  if (entry.transfer === null || atMs >= entry.transfer.deadlineMs) return false;
  if (liveRegistrationOf(state, entry.transfer.toNodeId) === null) return false;
  // With no stored owner, the stream was released and is waiting for the target. A stored owner must still be live.
  return entry.owner === null || state.ownerOf(entry)?.recovering === false;
}

function liveRegistrationOf(state: View, nodeId: number): RegistrationEntry | null {
  const registration = state.currentRegistration(nodeId);
  return registration?.state === "live" ? registration : null;
}

/** The deadline that the owner states, but never earlier than the known one. If it states none, a full TTL from now. */
function releasedDeadlineMs(state: MetadataState, entry: StreamEntry, statedMs: number | null, atMs: number): number | null {
  const ttlMs = ttlMsOf(entry.settings);
  if (ttlMs === null) return null;
  return Math.max(state.unownedDeadlineMs(entry) ?? 0, statedMs ?? Math.min(Number.MAX_SAFE_INTEGER, atMs + ttlMs));
}
