/**
 * Registering a node: a life of it begins, and the one before is fenced in the same command. So this comes behind the proof that
 * database and stores belong together, and that the process of the life before is dead or stands still.
 */

import { assertDatabaseFitsStores } from "../backends/consistency-check.ts";
import { isPicoError, PicoError } from "../lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import type { Addresses, Outcome } from "../metadata/commands/command.ts";
import { COMMAND_VERSION } from "../metadata/commands/command-format.ts";
import { lastToldNumber } from "../metadata/membership/heartbeat-payload.ts";
import { keptSlots } from "../metadata/membership/persisted-slots.ts";
import { alive, awaitStandstill } from "../metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../metadata/state/entries.ts";
import { takeBack } from "../restore/registrations.ts";
import type { NodeUnits } from "./components.ts";
import { idsBehindLostHistory } from "./lost-history.ts";
import { assertStoresShared, signRoster } from "./shared-store-check.ts";

/**
 * Resolves with the name of this life. `isHistoryLost`: the database lacks commands that an operator gives up. Rejects with `locked` where
 * another process of this node id is alive, with `settings` for an epoch that is not above the last one, and with `incompatible`.
 */
export async function registerNode(units: NodeUnits, addresses: Addresses, isHistoryLost: boolean): Promise<RegistrationName> {
  const { clock, settings, wal, metadata, lifeLock, ids } = units;
  const { nodeId, slots, failoverTimeoutMs } = settings;
  const raised = isHistoryLost ? await idsBehindLostHistory(units) : [];
  if (isHistoryLost) await takeBack(units, units, raised);
  const replaces = metadata.view.node(nodeId)?.lastEpoch ?? null;
  const predecessor = metadata.view.currentRegistration(nodeId);
  const counter = await standstillOf(predecessor, units);
  // Not sooner: a process that is refused as a twin must leave no entry under the id of the living.
  await signRoster(units);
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
      [...keptSlots(metadata.view, nodeId, slots), ...raised],
    );
  let node = { nodeId, nodeEpoch: settings.nodeEpoch ?? Math.max(clock.nowMs(), (replaces ?? -1) + 1) };
  let outcome = await register(node);
  // A command that was refused has taken its name in the log all the same, and a clock that stands behind would offer it for ever.
  while (settings.nodeEpoch === null && isNameTaken(outcome, node)) {
    node = { nodeId, nodeEpoch: node.nodeEpoch + 1 };
    outcome = await register(node);
  }
  if (!outcome.applied && outcome.code === "node_alive" && predecessor !== null) throw alive(predecessor);
  if (!outcome.applied && outcome.code === "epoch_conflict" && settings.nodeEpoch === null) throw overtaken(nodeId);
  if (!outcome.applied) throw refusedRegistration(node, outcome.code, outcome.facts.lastEpoch);
  await lifeLock.noteLife(node.nodeEpoch);
  const firstStreamId = metadata.view.registration(node)?.streamIdBlocks.at(-1);
  if (firstStreamId !== undefined) ids.add(firstStreamId);
  return node;
}

function isNameTaken(outcome: Outcome, { nodeEpoch }: RegistrationName): boolean {
  return !outcome.applied && outcome.code === "epoch_conflict" && outcome.facts.lastEpoch === nodeEpoch;
}

/** To be called before the node is registered. Resolves as `assertDatabaseFitsStores`, and rejects as that and `assertStoresShared`. */
export async function assertStoresFit(units: NodeUnits): Promise<string | null> {
  const { metadata, mirror, sql, settings } = units;
  await mirror?.check();
  const { clusterId, nodeId, acceptsMissing = false } = settings;
  const lostHistory = await assertDatabaseFitsStores({
    ...units,
    clusterId,
    clusterIdentity: metadata.clusterIdentity,
    nodeId,
    toldNumber: (name) => lastToldNumber(sql, name),
    assertDead: (entry) => standstillOf(entry, units),
    acceptsMissing,
  });
  await assertStoresShared(units);
  return lostHistory;
}

/**
 * To be called once the node is registered, before it recovers or serves: another one may have registered since `assertStoresFit`.
 * A node that is refused ends its registration, which has written nothing, so that it keeps nobody else from starting.
 */
export async function assertPeersFit(units: NodeUnits): Promise<void> {
  try {
    await assertStoresShared(units);
  } catch (error) {
    if (isPicoError(error, "settings")) {
      await units.metadata.end(0).catch((failure) => units.log.warn("the refused node could not end its registration", { error: failure }));
    }
    throw error;
  }
}

/** The heartbeat counter that the registration names; null where a lock proves that nobody sends them any more. */
async function standstillOf(predecessor: RegistrationEntry | null, units: NodeUnits): Promise<number | null> {
  if (predecessor === null || predecessor.state !== "live" || (await isProvenDead(predecessor.name, units))) return null;
  const { clock, log, sql, stopping: signal } = units;
  log.warn("another process of this node id may live; it is replaced if its heartbeat stands still", {
    registration: formatRegistration(predecessor.name),
    waitMs: predecessor.failoverTimeoutMs,
  });
  return awaitStandstill(predecessor, { sql, clock, log, signal });
}

/** The lock of a WAL's directory tells of those who wrote there: another process of this node id may hold another directory. */
async function isProvenDead(name: RegistrationName, { lifeLock, wal }: NodeUnits): Promise<boolean> {
  if (!lifeLock.provesDeathOf(name.nodeEpoch)) return false;
  return wal.kind !== "local" || (await wal.registrations()).some((other) => sameRegistration(other, name));
}

/** What an earlier process of the node had sent took effect behind its death, or another one starts as well: the next try sees it. */
function overtaken(nodeId: number): PicoError {
  const message = `another process registered node ${nodeId} while this one was about to`;
  return new PicoError("unavailable", message, { retryAfterSeconds: 1 });
}

function refusedRegistration(node: RegistrationName, code: string, lastEpoch: number | undefined): PicoError {
  if (code === "epoch_conflict") {
    return new PicoError(
      "settings",
      `node epoch ${node.nodeEpoch} of node ${node.nodeId} is not above ${lastEpoch ?? 0}, the last one registered: leave --node-epoch out or raise it`,
      { flag: "--node-epoch", isStartup: true },
    );
  }
  if (code === "stale_version") {
    return new PicoError("incompatible", "this program is older than what the cluster speaks: start the newer one");
  }
  return new PicoError("internal", `the registration of node ${node.nodeId} was refused (${code})`);
}
