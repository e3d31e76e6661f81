/**
 * Decides whether a node with `--wal meta` may start on a database that unended registrations knew at another address.
 *
 * A clone has the identity of its original, and agrees with the store's markers until the original's next upload. Nodes on a clone
 * would drop the records appended since it was made, and delete objects that the original needs. That the original's nodes do not
 * respond proves nothing either: they may have crashed, or be behind a firewall. So the operator must confirm a move with
 * `--database-moved-from`, and even then the node refuses while one of those nodes responds.
 *
 * An address that a registration has recorded needs no confirmation, because a node has passed this check there.
 */

import { otherAddressOf } from "../../domain/identity/wal-identity.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { awaitHeartbeatStall, type PredecessorMonitorDeps } from "../../metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import { emptyPeerMessage } from "../../services/ownership/peer-channel.ts";
import type { Obstacle } from "../consistency/obstacles.ts";
import type { NodeContext } from "./components.ts";

/** How long a recorded node has to respond. */
const RESPONSE_WAIT_MS = 5000;
const FLAG = "--database-moved-from";
const COPY_REMEDY = "To run a copy of a cluster, use pico backup and pico restore";

type MovedDatabaseDeps = Pick<NodeContext, "clock" | "log" | "sql" | "wal" | "settings" | "metadata" | "peers" | "stopping">;

type HeartbeatDeps = Pick<NodeContext, "clock" | "log" | "stopping"> & Pick<PredecessorMonitorDeps, "sql">;

type Registrations = Pick<View, "registrations" | "unendedRegistrations">;

export const MIXED_ADDRESSES_WARNING =
  "other nodes know the database by another address, so they and this node cannot take over from each other; give all nodes the same hosts in --meta-url";

/** Call before registering. Returns an obstacle if the database may be a clone, and throws `settings` if its original is running. */
export async function findPossibleClone(deps: MovedDatabaseDeps): Promise<Obstacle[]> {
  const { log, sql, wal, settings, metadata } = deps;
  if (settings.isWalInMetadata !== true) return [];
  const from = findOtherAddress(metadata.view, wal.description, settings.databaseMovedFrom);
  if (from === null) return [];
  if (!isWalRecorded(metadata.view, wal.description) && !(await hasMoved(deps, from))) return [possibleClone(sql.description, from)];
  if (from === settings.databaseMovedFrom) log.warn("the database has a new address", { from, to: sql.description });
  else log.warn(MIXED_ADDRESSES_WARNING, { other: from, own: sql.description });
  return [];
}

/** Returns another address at which an unended registration knew the database of this WAL, and prefers `movedFrom`. */
export function findOtherAddress(view: Registrations, walDescription: string, movedFrom: string | undefined): string | null {
  const others = [...view.unendedRegistrations()].flatMap(({ wal }) => otherAddressOf(wal.description, walDescription) ?? []);
  return others.find((address) => address === movedFrom) ?? others[0] ?? null;
}

export function isWalRecorded(view: Registrations, walDescription: string): boolean {
  return [...view.registrations()].some(({ wal }) => wal.description === walDescription);
}

async function hasMoved(deps: MovedDatabaseDeps, from: string): Promise<boolean> {
  const { sql, settings, metadata } = deps;
  const responses = await Promise.all(Array.from(metadata.view.unendedRegistrations(), (entry) => respondingAddress(deps, entry)));
  const running = responses.find((address) => address !== null);
  if (running === undefined && from === settings.databaseMovedFrom) return true;
  if (running === undefined && settings.acceptsMissing === true) return false;
  // The response may be from a node that has just registered here.
  await metadata.catchUp();
  // Heartbeats show that the cluster runs on this very database, as when its nodes change the address one by one.
  if (await hasHeartbeats(metadata.view, deps)) return true;
  if (running === undefined) return false;
  const problem = `${describeClone(sql.description, from)} the node at ${running} is still running without it`;
  const remedy = `If the database has moved, stop all nodes that use the old address, and start with ${FLAG} '${from}'. ${COPY_REMEDY}`;
  throw new PicoError("settings", `${problem}. ${remedy}`, { flag: FLAG, isStartup: true });
}

export function possibleClone(database: string, from: string): Obstacle {
  return {
    kind: "other_database",
    message: `${describeClone(database, from)} its nodes did not shut down cleanly, and a copy would lack their latest records`,
    remedy: `if both addresses lead to one database, or it has moved and no node uses the old one any more, start with ${FLAG} '${from}'. ${COPY_REMEDY}`,
    consequence: "this database replaces that one, and whatever only that one has is lost",
    flag: FLAG,
  };
}

function describeClone(database: string, from: string): string {
  return `${database} is the database ${from} or a copy of it, but`;
}

/** Returns the registration's address if a node of this cluster serves there. It may be a later run, which a clone does not know. */
async function respondingAddress({ clock, peers }: MovedDatabaseDeps, entry: RegistrationEntry): Promise<string | null> {
  const address = entry.addresses.pico ?? entry.addresses.durableStreams;
  if (peers === undefined || address === null) return null;
  const timeout = new AbortController();
  const timer = clock.schedule(RESPONSE_WAIT_MS, () => timeout.abort());
  try {
    await peers.send({ kind: "elsewhere", address, node: entry.name }, emptyPeerMessage(), timeout.signal);
    return address;
  } catch (error) {
    if (!isPicoError(error)) throw error;
    return null;
  } finally {
    timer.cancel();
  }
}

/** Whether any node sends heartbeats to this database. Takes a failover timeout if none does. */
export async function hasHeartbeats(view: Registrations, deps: HeartbeatDeps): Promise<boolean> {
  const { sql, clock, log, stopping } = deps;
  const live = [...view.unendedRegistrations()].filter(({ state }) => state === "live");
  const decided = new AbortController();
  const signal = AbortSignal.any([stopping, decided.signal]);
  try {
    await Promise.all(live.map((entry) => awaitHeartbeatStall(entry, { sql, clock, log, signal })));
    return false;
  } catch (error) {
    if (isPicoError(error, "locked")) return true;
    throw error;
  } finally {
    decided.abort();
  }
}
