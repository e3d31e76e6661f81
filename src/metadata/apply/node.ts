/**
 * Applies commands on nodes and registrations. Each has constant size and touches no stream entry, however many streams the
 * registration owns.
 *
 * Invariants:
 * - The epochs of a node id increase, and at most one of its registrations is live.
 * - A registration goes live → fenced → ended, or live → ended if it ends itself. It never goes back.
 * - A registration ends only after its whole WAL is committed.
 */

import { sameRegistration } from "../../domain/identity/registration.ts";
import { STREAM_IDS_PER_RESERVATION } from "../../domain/limits.ts";
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import type { RegistrationEntry } from "../state/entries.ts";
import type { MetadataState } from "../tables/state.ts";
import type { ApplyContext } from "./context.ts";

/** Also reserves a block of stream ids, and returns its start as `firstStreamId`. */
export function applyRegister(state: MetadataState, atMs: number, command: CommandOf<"register">): Outcome {
  const { nodeId, nodeEpoch } = command.node;
  const node = state.node(nodeId);
  const lastEpoch = node?.lastEpoch ?? null;
  if (command.replaces !== lastEpoch || (lastEpoch !== null && nodeEpoch <= lastEpoch)) {
    return rejected("epoch_conflict", { lastEpoch: lastEpoch ?? 0 });
  }
  if (command.commandVersion < state.counters.commandVersion) {
    return rejected("stale_version", { commandVersion: state.counters.commandVersion });
  }
  const predecessor = state.currentRegistration(nodeId);
  if (predecessor?.state === "live") putFenced(state, predecessor);
  const firstStreamId = takeStreamIds(state);
  state.putNode({ nodeId, lastEpoch: nodeEpoch, slots: command.slots, isRemoved: false });
  state.putRegistration({
    name: command.node,
    state: "live",
    addresses: command.addresses,
    wal: command.wal,
    slots: command.slots,
    failoverTimeoutMs: command.failoverTimeoutMs,
    commandVersion: command.commandVersion,
    registeredAtMs: atMs,
    committedNumber: 0,
    fencedNumber: null,
    endedAtMs: null,
    streamIdBlocks: [firstStreamId],
    successor: null,
    lastBatch: 0,
    lastOutcomes: [],
  });
  return done({ firstStreamId });
}

export function applyFence({ state }: ApplyContext, command: CommandOf<"fence">): Outcome {
  const victim = state.registration(command.victim);
  if (victim === null) return rejected("unknown_registration");
  if (victim.state === "fenced") return rejected("already_fenced");
  if (victim.state === "ended") return rejected("already_ended");
  putFenced(state, victim);
  return done({ fencedNumber: victim.committedNumber });
}

export function applyEnd({ state, atMs, proposer }: ApplyContext, command: CommandOf<"end">): Outcome {
  const victim = state.registration(command.victim);
  if (victim === null) return rejected("unknown_registration");
  if (victim.state === "ended") return rejected("already_ended");
  if (victim.state === "live" && !sameRegistration(victim.name, proposer.name)) return rejected("not_fenced");
  if (command.lastNumber !== victim.committedNumber) return rejected("wal_position", { committedNumber: victim.committedNumber });
  if (command.successor !== null) {
    // A successor that is not live would leave the streams in recovery again, and a registration cannot succeed itself.
    const successor = state.registration(command.successor);
    if (successor === null || successor.state !== "live" || sameRegistration(successor.name, victim.name))
      return rejected("unknown_registration");
  }
  state.putRegistration({ ...victim, state: "ended", endedAtMs: atMs, successor: command.successor });
  return done();
}

export function applyResize({ state }: ApplyContext, command: CommandOf<"resize">): Outcome {
  const node = state.node(command.nodeId);
  if (node === null || node.isRemoved) return rejected("unknown_node");
  state.putNode({ ...node, slots: command.slots });
  return done();
}

export function applyRemoveNode({ state }: ApplyContext, command: CommandOf<"remove_node">): Outcome {
  const node = state.node(command.nodeId);
  if (node === null || node.isRemoved) return rejected("unknown_node");
  // A fenced registration also blocks this, because its WAL may hold acknowledged records.
  for (const registration of state.registrationsOfNode(command.nodeId)) {
    if (registration.state !== "ended") return rejected("node_alive");
  }
  state.putNode({ ...node, isRemoved: true });
  return done();
}

/** Reserves a block of stream ids, and returns its start as `firstStreamId`. */
export function applyReserveIds({ state, proposer }: ApplyContext): Outcome {
  const firstStreamId = takeStreamIds(state);
  state.putRegistration({ ...proposer, streamIdBlocks: [...proposer.streamIdBlocks, firstStreamId] });
  return done({ firstStreamId });
}

function putFenced(state: MetadataState, victim: RegistrationEntry): void {
  state.putRegistration({ ...victim, state: "fenced", fencedNumber: victim.committedNumber });
}

function takeStreamIds(state: MetadataState): number {
  const firstStreamId = state.counters.nextStreamId;
  state.putCounters({ nextStreamId: firstStreamId + STREAM_IDS_PER_RESERVATION });
  return firstStreamId;
}
