/**
 * Registers a node. One command starts the new incarnation and fences the previous one. Registration therefore comes after
 * verifying that the database and the stores belong together, and that the previous process is dead or has stopped sending
 * heartbeats. The same log row fences the nodes from below the floor (`old-nodes.ts`), and raises the log (`metadata/log/log-version.ts`).
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import type { Addresses, Command, Outcome } from "../../metadata/commands/command.ts";
import { COMMAND_VERSION } from "../../metadata/commands/features.ts";
import { isBelowFloor } from "../../metadata/commands/floor.ts";
import { commandsToRaiseLog } from "../../metadata/log/log-version.ts";
import { persistedSlots } from "../../metadata/membership/persisted-slots.ts";
import { awaitHeartbeatStall, predecessorAliveError, probeAddressOf } from "../../metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { bootstrapCommands } from "../../services/auth/bootstrap.ts";
import { markStore } from "../consistency/copy-marks.ts";
import { tieStoreToDatabase } from "../consistency/first-marker.ts";
import { recreateRegistrations } from "../ops/restore/registrations.ts";
import { assertNodeIdFree, NodeIdTakenError } from "./automatic-id.ts";
import type { NodeContext } from "./components.ts";
import { skipPossiblyUsedIds } from "./lost-history.ts";
import type { OldNodeWatch } from "./old-nodes.ts";
import { assertStoresShared, writeNodeMarkers } from "./shared-store-check.ts";

export type RegistrationDeps = Pick<
  NodeContext,
  | "clock"
  | "random"
  | "log"
  | "sql"
  | "store"
  | "wal"
  | "incarnationLock"
  | "settings"
  | "metadata"
  | "mirror"
  | "ids"
  | "peers"
  | "stopping"
>;

/**
 * Returns the name of the new registration. `isHistoryLost` means that the operator has accepted the loss of commands. Rejects with
 * `locked` if another process with this node id is alive, `settings` if the epoch is not above the last one, and `incompatible` if
 * this program or a running node is too old. An automatic node rejects with `NodeIdTakenError` if another node got its id.
 */
export async function registerNode(
  deps: RegistrationDeps,
  addresses: Addresses,
  oldNodes: OldNodeWatch,
  isHistoryLost: boolean,
): Promise<RegistrationName> {
  const { clock, settings, wal, metadata, incarnationLock, ids } = deps;
  const { nodeId, slots, failoverTimeoutMs, isNodeIdAutomatic = false } = settings;
  const raised = isHistoryLost ? await skipPossiblyUsedIds(deps) : [];
  if (isHistoryLost) await recreateRegistrations(deps, deps, raised);
  const replaces = metadata.view.node(nodeId)?.lastEpoch ?? null;
  const predecessor = metadata.view.currentRegistration(nodeId);
  const counter = await awaitPredecessor(predecessor, deps, oldNodes, probeAddressOf(addresses));
  // An old node may have registered during the checks or that wait.
  await oldNodes.awaitSilence();
  await tieStoreToDatabase({ store: deps.store, clusterId: settings.clusterId, clusterIdentity: metadata.clusterIdentity });
  await markStore(deps.store, settings.clusterId, metadata.view);
  // Not earlier: a process rejected as a duplicate must not leave a node marker under the running node's id.
  await writeNodeMarkers(deps);
  // Or during those requests, which a slow store can make long.
  const oldFences = await oldNodes.awaitSilence();
  // An operator's setting was meant for an earlier holder of an automatic id, which was a different node.
  const keptSlots = () => (isNodeIdAutomatic ? [] : persistedSlots(metadata.view, nodeId, slots));
  // A row raises the log even if its commands are rejected, as they are with a --node-epoch that is too low.
  const isEpochTooLow = settings.nodeEpoch !== null && replaces !== null && settings.nodeEpoch <= replaces;
  const peerFences = isEpochTooLow ? [] : oldFences.filter(({ victim }) => victim.nodeId !== nodeId);
  const upgrade = peerFences.map(({ victim }): Command => ({ type: "fence", victim }));
  const isLeaving = (entry: RegistrationEntry): boolean => entry.name.nodeId === nodeId || isBelowFloor(entry);
  if (!isEpochTooLow) upgrade.push(...commandsToRaiseLog(metadata.view, isLeaving));
  const register = (node: RegistrationName) =>
    metadata.register(
      {
        type: "register",
        node,
        addresses,
        wal: { kind: wal.kind, description: wal.description },
        slots,
        failoverTimeoutMs,
        commandVersion: COMMAND_VERSION,
        replaces,
      },
      counter,
      [...keptSlots(), ...raised, ...bootstrapCommands(metadata.view, settings.bootstrapToken ?? null), ...upgrade],
      peerFences,
    );
  warnOfReturningToken(deps);
  let node = { nodeId, nodeEpoch: settings.nodeEpoch ?? Math.max(clock.nowMs(), (replaces ?? -1) + 1) };
  let outcome = await register(node);
  // A rejected command still uses up its epoch in the log, and a clock that is running behind would propose that epoch forever.
  while (settings.nodeEpoch === null && isNameTaken(outcome, node)) {
    node = { nodeId, nodeEpoch: node.nodeEpoch + 1 };
    outcome = await register(node);
  }
  // The next attempt watches the nodes again, and finds out which one it was.
  if (!outcome.applied && outcome.code === "node_alive" && oldFences.length > 0) throw unavailable("a silent node has sent a heartbeat");
  if (!outcome.applied && outcome.code === "node_alive" && predecessor !== null) throw predecessorAliveError(predecessor);
  if (!outcome.applied && outcome.code === "epoch_conflict" && isNodeIdAutomatic) throw new NodeIdTakenError(nodeId);
  if (!outcome.applied && outcome.code === "epoch_conflict" && settings.nodeEpoch === null) throw concurrentRegistration(nodeId);
  if (!outcome.applied) throw registrationRejected(node, outcome.code, outcome.details.lastEpoch);
  for (const { victim } of peerFences)
    deps.log.warn("fenced a silent node of an old release", { registration: formatRegistration(victim) });
  await incarnationLock.recordEpoch(node.nodeEpoch);
  const firstStreamId = metadata.view.registration(node)?.streamIdBlocks.at(-1);
  if (firstStreamId !== undefined) ids.add(firstStreamId);
  return node;
}

/** The view forgets a revoked token, so a node cannot tell one from a new token. */
function warnOfReturningToken({ settings: { bootstrapToken = null }, metadata: { view }, log }: RegistrationDeps): void {
  if (bootstrapToken === null || view.token(bootstrapToken.id) !== null || view.appliedIndex === 0) return;
  log.warn(
    "storing the bootstrap token, which this cluster does not have; if you had revoked it, remove it from the nodes' settings and revoke it again",
    { id: bootstrapToken.id },
  );
}

function isNameTaken(outcome: Outcome, { nodeEpoch }: RegistrationName): boolean {
  return !outcome.applied && outcome.code === "epoch_conflict" && outcome.details.lastEpoch === nodeEpoch;
}

/**
 * Call after registering and before recovering or serving, because a peer may have registered since `checkStart`. A node that
 * fails the check ends its registration, which has written nothing, so that it does not block other nodes from starting.
 */
export async function assertPeersFit(deps: RegistrationDeps): Promise<void> {
  try {
    await assertStoresShared(deps);
  } catch (error) {
    if (isPicoError(error, "settings")) {
      await deps.metadata
        .end(0)
        .catch((failure) => deps.log.warn("failed to end the registration after the shared-store check failed", { error: failure }));
    }
    throw error;
  }
}

/**
 * Waits until the predecessor's heartbeats stop, and returns its last counter. Returns null if it is not live or a lock proves it
 * dead. An automatic node never waits for an id: it throws `NodeIdTakenError` and chooses another. `boundAddress`
 * is the address at which this process listens, or null if that is not known.
 */
export async function awaitPredecessor(
  predecessor: RegistrationEntry | null,
  deps: RegistrationDeps,
  oldNodes: OldNodeWatch,
  boundAddress: string | null,
): Promise<number | null> {
  if (deps.settings.isNodeIdAutomatic === true) assertNodeIdFree(deps.metadata.view, deps.settings.nodeId);
  if (predecessor === null || predecessor.state !== "live" || (await isProvenDead(predecessor.name, deps))) return null;
  const known = oldNodes.fenceOf(predecessor.name);
  if (known !== undefined) return known.counter;
  const { clock, log, sql, metadata, stopping: signal } = deps;
  log.warn("another process with this node id may be running; waiting for its heartbeats to stop", {
    registration: formatRegistration(predecessor.name),
    waitMs: predecessor.failoverTimeoutMs,
  });
  const hasItsAddress = boundAddress !== null && boundAddress === probeAddressOf(predecessor.addresses);
  const presence = hasItsAddress ? sql.presence : undefined;
  const watched = { checkWrites: () => sql.checkWrites(), readHeartbeats: () => metadata.heartbeatReader.readHeartbeats() };
  return awaitHeartbeatStall(predecessor, { sql: watched, clock, log, signal, presence });
}

/** A local WAL's lock covers only incarnations that wrote to that directory. Another process with this node id may use another one. */
export async function isProvenDead(name: RegistrationName, { incarnationLock, wal, settings }: RegistrationDeps): Promise<boolean> {
  if (name.nodeId !== settings.nodeId || !incarnationLock.provesDeathOf(name.nodeEpoch)) return false;
  return wal.kind !== "local" || (await wal.registrations()).some((other) => sameRegistration(other, name));
}

/** A command from a previous process was applied after its death, or another process is starting too. The next attempt sees it. */
function concurrentRegistration(nodeId: number): PicoError {
  const message = `another process registered node ${nodeId} concurrently`;
  return new PicoError("unavailable", message, { retryAfterSeconds: 1 });
}

function registrationRejected(node: RegistrationName, code: string, lastEpoch: number | undefined): PicoError {
  if (code === "epoch_conflict") {
    return new PicoError(
      "settings",
      `node epoch ${node.nodeEpoch} of node ${node.nodeId} is not above ${lastEpoch ?? 0}, the last one registered: omit --node-epoch or raise it`,
      { flag: "--node-epoch", isStartup: true },
    );
  }
  if (code === "stale_version") {
    return new PicoError("incompatible", "this program is too old for the cluster's command version: run a newer version");
  }
  return new PicoError("internal", `the registration of node ${node.nodeId} was rejected (${code})`);
}
