/** Admin operations that change the cluster through commands: transferring a stream, setting slots and removing a node. */
import type { Static } from "@sinclair/typebox";
import { HEARTBEAT_POLL_MS, OWNER_SILENCE_MS, TRANSFER_TIMEOUT_MS } from "../../../domain/limits.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { isTransferPending } from "../../../metadata/apply/ownership.ts";
import type { Outcome } from "../../../metadata/commands/command.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { RegistrationEntry, StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { OwnerLiveness } from "../../../services/ownership/owner-liveness.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { NodeResponse } from "../schemas/cluster.ts";
import type { RemovedNodeResponse, TransferRequest, TransferResponse } from "../schemas/transfer.ts";
import { drainWarning, transferWarning } from "./listener-warnings.ts";
import { describeNode, type StatusLookup } from "./nodes.ts";
import { findStream } from "./topic-segments.ts";

type OperationDeps = Pick<NodeCore, "metadata" | "liveness">;

/** Rejects with `bad_request`, `not_found`, `conflict`, `unavailable`, or any error of proposing a command. */
export async function requestTransfer(
  { metadata, liveness }: OperationDeps,
  clock: Clock,
  request: Static<typeof TransferRequest>,
): Promise<Static<typeof TransferResponse>> {
  const { stream: name, segment, toNode } = request;
  await metadata.catchUp();
  const entry = findStream(metadata.view, name, segment ?? null);
  if (entry === null || entry.isDeleted) throw new PicoError("not_found", `there is no stream ${name}`, { name });
  const warning = transferWarning(metadata.view, entry, toNode);
  const response = {
    stream: name,
    ...(segment === undefined ? {} : { segment }),
    streamId: entry.streamId,
    toNode,
    pending: true as const,
    ...(warning !== null && { warning }),
  };
  if (isAlreadyPending(metadata, entry, toNode)) return response;
  await assertTarget(metadata.view, liveness, clock, toNode);
  await assertOwner(metadata.view, liveness, clock, entry);
  const deadlineMs = Math.ceil(metadata.databaseNowMs() + TRANSFER_TIMEOUT_MS);
  const outcome = await metadata.propose({ type: "start_transfer", streamId: entry.streamId, toNodeId: toNode, deadlineMs }).outcome;
  if (outcome.applied) return response;
  const now = metadata.view.streamById(entry.streamId);
  if (outcome.code === "transfer_pending" && now !== null && isAlreadyPending(metadata, now, toNode)) return response;
  throw transferError(entry, toNode, outcome.code, now);
}

/** Whether a transfer of the stream to `toNode` is already pending. */
function isAlreadyPending(metadata: Metadata, entry: StreamEntry, toNode: number): boolean {
  return entry.transfer?.toNodeId === toNode && isTransferPending(metadata.view, entry, metadata.databaseNowMs());
}

async function assertTarget(view: View, liveness: OwnerLiveness, clock: Clock, nodeId: number): Promise<void> {
  const node = view.node(nodeId);
  const registration = view.currentRegistration(nodeId);
  if (node === null || node.isRemoved || registration?.state !== "live") throw unknownTarget(nodeId);
  if (node.slots === 0) throw new PicoError("bad_request", `node ${nodeId} has 0 slots, so it accepts no streams`, { what: "toNode" });
  if (liveness.isUnreachable(registration.name)) {
    throw unavailable(`node ${nodeId} cannot accept streams: no other node can reach it; check its --http-address, the firewall and TLS`);
  }
  if (await waitForHeartbeat(clock, () => liveness.takesStreams(registration.name))) return;
  throw unavailable(`node ${nodeId} cannot accept streams now: it is unresponsive, not serving or unable to write`);
}

/** Only a serving node releases its streams. With any other owner, the transfer would stay pending. */
async function assertOwner(view: View, liveness: OwnerLiveness, clock: Clock, entry: StreamEntry): Promise<void> {
  const ownership = view.ownerOf(entry);
  if (ownership === null || ownership.recovering) return;
  const { name } = ownership.owner;
  if (await waitForHeartbeat(clock, () => liveness.isServing(name))) return;
  throw unavailable(`node ${name.nodeId} cannot release ${labelOf(entry)} now: it is unresponsive or not serving`);
}

/** Polls `condition` for a short time, because a node that has just started serving only shows it in its next heartbeat. */
async function waitForHeartbeat(clock: Clock, condition: () => boolean): Promise<boolean> {
  const deadlineMs = clock.monotonicMs() + OWNER_SILENCE_MS;
  while (!condition()) {
    if (clock.monotonicMs() >= deadlineMs) return false;
    await sleep(clock, HEARTBEAT_POLL_MS);
  }
  return true;
}

function unknownTarget(nodeId: number): PicoError {
  return new PicoError("bad_request", `there is no live node ${nodeId} to move a stream to`, { what: "toNode" });
}

/** A segment's name already says what it is. */
function labelOf({ name, segment }: StreamEntry): string {
  return segment === undefined ? `stream ${name}` : name;
}

function transferError(entry: StreamEntry, toNode: number, code: string, now: StreamEntry | null): PicoError {
  const label = labelOf(entry);
  if (code === "unknown_stream") return new PicoError("not_found", `there is no ${label}`, { name: entry.name });
  if (code === "unknown_node") return unknownTarget(toNode);
  if (code === "owned") return new PicoError("bad_request", `node ${toNode} already owns ${label}`, { what: "toNode" });
  if (code === "transfer_pending") {
    return new PicoError("conflict", `${label} is already being transferred to node ${now?.transfer?.toNodeId ?? "(unknown)"}`);
  }
  if (code === "owner_in_recovery") return unavailable(`${label} is in recovery`);
  return unavailable(`the transfer was rejected (${code})`);
}

/** Rejects with `not_found`, or any error of proposing a command. */
export async function setNodeSlots(
  metadata: Metadata,
  nodeId: number,
  slots: number,
  localId: number,
  statusOf?: StatusLookup,
): Promise<Static<typeof NodeResponse>> {
  const outcome = await metadata.propose({ type: "resize", nodeId, slots }).outcome;
  const node = metadata.view.node(nodeId);
  if (!outcome.applied && outcome.code !== "unknown_node") throw unavailable(`the change was rejected (${outcome.code})`);
  if (!outcome.applied || node === null) throw unknownNode(nodeId);
  const warning = slots === 0 ? drainWarning(metadata.view, nodeId) : null;
  return { ...describeNode(metadata, node, localId, statusOf), ...(warning !== null && { warning }) };
}

/** Rejects with `not_found`, with `conflict` if the node is live or in recovery, or with any error of proposing a command. */
export async function removeNode({ metadata, liveness }: OperationDeps, nodeId: number): Promise<Static<typeof RemovedNodeResponse>> {
  const outcome: Outcome = await metadata.propose({ type: "remove_node", nodeId }).outcome;
  if (outcome.applied) return { nodeId, removed: true };
  if (outcome.code === "unknown_node") throw unknownNode(nodeId);
  if (outcome.code !== "node_alive") throw unavailable(`the removal was rejected (${outcome.code})`);
  const current = metadata.view.currentRegistration(nodeId);
  const address = current?.addresses.pico ?? current?.addresses.durableStreams ?? "an unknown address";
  throw new PicoError("conflict", `node ${nodeId} at ${address} ${whyNotRemovable(current, liveness)}`);
}

function whyNotRemovable(current: RegistrationEntry | null, liveness: OwnerLiveness): string {
  if (current?.state !== "live") return "has not been recovered yet: its write-ahead log still holds acknowledged records";
  const silentMs = liveness.silentForMs(current.name);
  if (silentMs < OWNER_SILENCE_MS || current.wal.kind !== "local") return "is live; stop it first";
  const silence = `has sent no heartbeat for ${Math.floor(silentMs / 1000)} s, and no other node can read its write-ahead log`;
  return `${silence}; start it with its disk, or with --accept-missing if the disk is lost, and then stop it`;
}

function unknownNode(nodeId: number): PicoError {
  return new PicoError("not_found", `there is no node ${nodeId}`);
}
