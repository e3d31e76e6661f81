/** What operators order of the cluster, as commands: moves of streams, weights of nodes, removals. */
import type { Static } from "@sinclair/typebox";
import type { NodeCore } from "../../core/node-core.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { HEARTBEAT_LOOK_MS, OWNER_SILENCE_MS, TRANSFER_TIMEOUT_MS } from "../../lib/limits.ts";
import { isTransferPending } from "../../metadata/apply/ownership.ts";
import type { Outcome } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { RegistrationEntry, StreamEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { OwnerLiveness } from "../../ownership/owner-liveness.ts";
import type { NodeAnswer } from "../schemas/cluster.ts";
import type { RemovedNodeAnswer, TransferAnswer, TransferOrder } from "../schemas/transfer.ts";
import { describeNode, type Hearing } from "./nodes.ts";

type OrdersSource = Pick<NodeCore, "metadata" | "liveness">;

/** Rejects with `bad_request`, `not_found`, `conflict` or `unavailable`, and as a proposal does. */
export async function orderTransfer(
  { metadata, liveness }: OrdersSource,
  clock: Clock,
  order: Static<typeof TransferOrder>,
): Promise<Static<typeof TransferAnswer>> {
  const { stream: name, toNode } = order;
  await metadata.catchUp();
  const entry = metadata.view.streamByName(name);
  if (entry === null || entry.isDeleted) throw new PicoError("not_found", `there is no stream ${name}`, { name });
  const answer = { stream: name, streamId: entry.streamId, toNode, pending: true as const };
  if (isUnderWay(metadata, entry, toNode)) return answer;
  await assertTarget(metadata.view, liveness, clock, toNode);
  await assertOwner(metadata.view, liveness, clock, entry);
  const deadlineMs = Math.ceil(metadata.databaseNowMs() + TRANSFER_TIMEOUT_MS);
  const outcome = await metadata.propose({ type: "start_transfer", streamId: entry.streamId, toNodeId: toNode, deadlineMs }).outcome;
  if (outcome.applied) return answer;
  const now = metadata.view.streamById(entry.streamId);
  if (outcome.code === "transfer_pending" && now !== null && isUnderWay(metadata, now, toNode)) return answer;
  throw refusedTransfer(name, toNode, outcome.code, now);
}

/** The same transfer is pending already. */
function isUnderWay(metadata: Metadata, entry: StreamEntry, toNode: number): boolean {
  return entry.transfer?.toNodeId === toNode && isTransferPending(metadata.view, entry, metadata.databaseNowMs());
}

async function assertTarget(view: View, liveness: OwnerLiveness, clock: Clock, nodeId: number): Promise<void> {
  const node = view.node(nodeId);
  const registration = view.currentRegistration(nodeId);
  if (node === null || node.isRemoved || registration?.state !== "live") throw unknownTarget(nodeId);
  if (node.slots === 0) throw new PicoError("bad_request", `node ${nodeId} has 0 slots: it takes no streams`, { what: "toNode" });
  if (await isHeard(clock, () => liveness.takesStreams(registration.name))) return;
  throw unavailable(`node ${nodeId} is not heard of, does not serve or cannot write: it takes no streams now`);
}

/** Only a node that serves lets go of its streams: of any other the transfer would stay pending. */
async function assertOwner(view: View, liveness: OwnerLiveness, clock: Clock, entry: StreamEntry): Promise<void> {
  const ownership = view.ownerOf(entry);
  if (ownership === null || ownership.recovering) return;
  const { name } = ownership.owner;
  if (await isHeard(clock, () => liveness.isServing(name))) return;
  throw unavailable(
    `node ${name.nodeId}, which owns stream ${entry.name}, is not heard of or does not serve: it lets go of no streams now`,
  );
}

/** That a node has just begun to serve is heard with its next heartbeat. */
async function isHeard(clock: Clock, condition: () => boolean): Promise<boolean> {
  const giveUpAtMs = clock.monotonicMs() + OWNER_SILENCE_MS;
  while (!condition()) {
    if (clock.monotonicMs() >= giveUpAtMs) return false;
    await sleep(clock, HEARTBEAT_LOOK_MS);
  }
  return true;
}

function unknownTarget(nodeId: number): PicoError {
  return new PicoError("bad_request", `there is no live node ${nodeId} to move a stream to`, { what: "toNode" });
}

function refusedTransfer(name: string, toNode: number, code: string, now: StreamEntry | null): PicoError {
  if (code === "unknown_stream") return new PicoError("not_found", `there is no stream ${name}`, { name });
  if (code === "unknown_node") return unknownTarget(toNode);
  if (code === "owned") return new PicoError("bad_request", `node ${toNode} owns stream ${name} already`, { what: "toNode" });
  if (code === "transfer_pending") {
    return new PicoError("conflict", `stream ${name} is on its way to node ${now?.transfer?.toNodeId ?? "another"} already`);
  }
  if (code === "owner_in_recovery") return unavailable(`stream ${name} is in recovery`);
  return unavailable(`the transfer was refused (${code})`);
}

/** Rejects with `not_found`, and as a proposal does. */
export async function orderSlots(
  metadata: Metadata,
  nodeId: number,
  slots: number,
  localId: number,
  hear?: Hearing,
): Promise<Static<typeof NodeAnswer>> {
  const outcome = await metadata.propose({ type: "resize", nodeId, slots }).outcome;
  const node = metadata.view.node(nodeId);
  if (!outcome.applied && outcome.code !== "unknown_node") throw unavailable(`the change was refused (${outcome.code})`);
  if (!outcome.applied || node === null) throw unknownNode(nodeId);
  return describeNode(metadata, node, localId, hear);
}

/** Rejects with `not_found`, with `conflict` for a node that is live or in recovery, and as a proposal does. */
export async function orderRemoval({ metadata, liveness }: OrdersSource, nodeId: number): Promise<Static<typeof RemovedNodeAnswer>> {
  const outcome: Outcome = await metadata.propose({ type: "remove_node", nodeId }).outcome;
  if (outcome.applied) return { nodeId, removed: true };
  if (outcome.code === "unknown_node") throw unknownNode(nodeId);
  if (outcome.code !== "node_alive") throw unavailable(`the removal was refused (${outcome.code})`);
  const current = metadata.view.currentRegistration(nodeId);
  const address = current?.addresses.pico ?? current?.addresses.durableStreams ?? "an unknown address";
  throw new PicoError("conflict", `node ${nodeId} at ${address} ${whyKept(current, liveness)}`);
}

function whyKept(current: RegistrationEntry | null, liveness: OwnerLiveness): string {
  if (current?.state !== "live") return "is not recovered yet: what it acknowledged is in its write-ahead log";
  const silentMs = liveness.silentForMs(current.name);
  if (silentMs < OWNER_SILENCE_MS || current.wal.kind !== "local") return "is live; stop it first";
  const silence = `is not heard of for ${Math.floor(silentMs / 1000)} s, and no other node can read its write-ahead log`;
  return `${silence}; start it on its disk, or once with --accept-missing if that is gone, and stop it`;
}

function unknownNode(nodeId: number): PicoError {
  return new PicoError("not_found", `there is no node ${nodeId}`);
}
