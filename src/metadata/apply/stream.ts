/**
 * Applies commands on the stream lifecycle: create, delete, expire and trim.
 *
 * Invariants:
 * - Only the current owner can change a stream. Between the owner's fence and its end, no node can (`owner_in_recovery`). Any
 *   live registration can expire an unowned stream.
 * - A deleted stream is retained, and its name stays taken, until the last fork that needs it is removed.
 * - `forkCount` increases only in the command that creates the fork.
 * - A stream's lifetime is never shortened: the stored deadline never decreases, and a stated deadline counts only if it is
 *   later.
 *
 * Known limit: removing the last fork in a chain of 100,000 deleted forks removes all of them in one event loop turn of about 2 s.
 */

import { assert } from "../../lib/assert.ts";
import { sameRegistration } from "../../lib/identity/registration.ts";
import { STREAM_IDS_PER_RESERVATION } from "../../lib/limits.ts";
import type { ForkOrigin, Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { isCompacted, isProtected } from "../commands/stream-options.ts";
import type { RegistrationEntry, StreamEntry } from "../state/entries.ts";
import type { MetadataState } from "../tables/state.ts";
import type { ApplyContext } from "./context.ts";

/** Returns the stream if the proposer currently owns it, otherwise a rejection. */
export function ownedStream({ state, proposer }: ApplyContext, streamId: number): StreamEntry | Outcome {
  const entry = state.streamById(streamId);
  if (entry === null || entry.isDeleted) return rejected("unknown_stream");
  const owner = state.ownerOf(entry);
  if (owner?.recovering) return rejected("owner_in_recovery");
  if (owner === null || !sameRegistration(owner.owner.name, proposer.name)) return rejected("not_owner");
  return entry;
}

/** Like `ownedStream`, but also returns a stream that has no owner. */
export function ownedOrUnownedStream(context: ApplyContext, streamId: number): StreamEntry | Outcome {
  const entry = context.state.streamById(streamId);
  return entry !== null && !entry.isDeleted && context.state.ownerOf(entry) === null ? entry : ownedStream(context, streamId);
}

export function isRejection(found: StreamEntry | Outcome): found is Outcome {
  return "applied" in found;
}

/** The proposer becomes the owner. If a stream has the name, the rejection carries its `streamId` and `isDeleted` (0 or 1). */
export function applyCreate(context: ApplyContext, command: CommandOf<"create_stream">): Outcome {
  const { state, atMs, proposer } = context;
  const taken = state.streamByName(command.name);
  if (taken !== null) return rejected("name_taken", { streamId: taken.streamId, isDeleted: taken.isDeleted ? 1 : 0 });
  if (state.topics.byName(command.name) !== null) return rejected("name_taken");
  if (!areFreeIds(context, [command.streamId])) return rejected("id_taken");
  let startOffset = 0;
  if (command.fork !== null) {
    const source = forkSource(context, command.fork);
    if (source === null || !isForkable(source) || isCompacted(command.settings)) return rejected("fork_source");
    startOffset = source.startOffset;
    state.putStream({ ...source, forkCount: source.forkCount + 1 });
  }
  state.putStream({
    streamId: command.streamId,
    name: command.name,
    settings: command.settings,
    createdAtMs: atMs,
    streamEpoch: 1,
    owner: proposer.name,
    deadlineMs: null,
    startOffset,
    isClosed: command.isClosed,
    fork: command.fork,
    forkCount: 0,
    isDeleted: false,
    transfer: null,
  });
  return done({ startOffset });
}

export function applyDelete(context: ApplyContext, command: CommandOf<"delete_stream">): Outcome {
  const entry = ownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  if (entry.segment !== undefined) return rejected("topic_state");
  if (isProtected(entry.settings)) return rejected("protected");
  dropStream(context.state, entry);
  return done();
}

export function applyExpire(context: ApplyContext, command: CommandOf<"expire_stream">): Outcome {
  const { state, atMs } = context;
  const entry = ownedOrUnownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  const floorMs = state.unownedDeadlineMs(entry);
  if (floorMs === null || atMs < floorMs || atMs < command.deadlineMs) return rejected("not_due");
  dropStream(state, entry);
  return done();
}

/** Returns the effective `startOffset`. A trim below the current trim point succeeds and changes nothing. */
export function applyTrim(context: ApplyContext, command: CommandOf<"trim_stream">): Outcome {
  const entry = ownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  if (command.startOffset > entry.startOffset) context.state.putStream({ ...entry, startOffset: command.startOffset });
  return done({ startOffset: Math.max(command.startOffset, entry.startOffset) });
}

/**
 * Deletes a stream, or only hides it if forks still need its records. Removing a fork also removes each deleted ancestor that
 * was retained only for it, so the cost is proportional to the length of that chain.
 */
export function dropStream(state: MetadataState, entry: StreamEntry): void {
  let current = entry;
  for (;;) {
    if (current.forkCount > 0) {
      state.putStream({ ...current, isDeleted: true, transfer: null });
      return;
    }
    state.removeStream(current);
    if (current.fork === null) return;
    const source = state.streamById(current.fork.sourceId);
    assert(source !== null, "the source of a fork outlives the fork");
    const updated = { ...source, forkCount: source.forkCount - 1 };
    state.putStream(updated);
    if (!updated.isDeleted || updated.forkCount > 0) return;
    current = updated;
  }
}

/** A later record of a compacted source would remove a value that its fork needs. */
export function isForkable({ settings, base }: StreamEntry): boolean {
  return !isCompacted(settings) && base === undefined;
}

/** Returns the source if it exists, the proposer owns it and the fork offset is not trimmed; otherwise null. */
function forkSource(context: ApplyContext, fork: ForkOrigin): StreamEntry | null {
  const source = ownedStream(context, fork.sourceId);
  return isRejection(source) || source.segment !== undefined || fork.offset < source.startOffset ? null : source;
}

/** Whether the ids are distinct, unused, and reserved by the proposer. */
export function areFreeIds({ state, proposer }: ApplyContext, streamIds: readonly number[]): boolean {
  const isFree = (streamId: number) =>
    hasReserved(proposer, streamId) &&
    state.streamById(streamId) === null &&
    state.streamOfBase(streamId) === null &&
    state.topics.byId(streamId) === null;
  return streamIds.every(isFree) && new Set(streamIds).size === streamIds.length;
}

function hasReserved(proposer: RegistrationEntry, streamId: number): boolean {
  return proposer.streamIdBlocks.some((first) => streamId >= first && streamId < first + STREAM_IDS_PER_RESERVATION);
}
