/**
 * Repairs the registrations of a restored log. Registrations that have a WAL in the store but are missing from the log are
 * registered again. The restore then registers itself with an epoch above all known ones, and fences every node that ran on the
 * lost database.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../../domain/identity/registration.ts";
import { FAILOVER_TIMEOUT_MS_DEFAULT } from "../../../domain/limits.ts";
import { assert } from "../../../lib/assert.ts";
import { PicoError } from "../../../lib/errors.ts";
import { randomHex } from "../../../lib/random.ts";
import type { Command, Outcome } from "../../../metadata/commands/command.ts";
import { encodeBatch, encodeCommand } from "../../../metadata/commands/command-format.ts";
import { COMMAND_VERSION } from "../../../metadata/commands/features.ts";
import type { CommandOf } from "../../../metadata/commands/outcome.ts";
import { commandsToRaiseLog } from "../../../metadata/log/log-version.ts";
import { postNotice } from "../../../metadata/log/notices.ts";
import { lastStartedSlots, persistedSlots } from "../../../metadata/membership/persisted-slots.ts";
import type { MetadataLog } from "../../../metadata/metadata-log.ts";
import type { RegistrationEntry } from "../../../metadata/state/entries.ts";
import { lossNoticeName } from "../../../metadata/state/losses.ts";
import { keepRemains } from "../../consistency/keep-remains.ts";
import { findForgottenRegistrations } from "../../consistency/lost-commands.ts";
import type { RestoredLog } from "./log.ts";
import type { RestoreOptions } from "./options.ts";

/** How many ids to skip: far more than can have been assigned since the last mirrored command. */
const RESTORE_STREAM_ID_GAP = 2 ** 36;
const RESTORE_OBJECT_ID_GAP = 2 ** 32;

/**
 * Re-creates the registrations that have a WAL but no register command. Throws `corrupt` if the log has a later epoch of the same
 * node. `others` are applied in the same row as each registration, because after the last one there may be no sign left that
 * commands were lost.
 */
export async function recreateRegistrations(
  options: Pick<RestoreOptions, "wal" | "random">,
  { sql, metadata }: Pick<RestoredLog, "sql" | "metadata">,
  others: readonly Command[] = [],
): Promise<readonly RegistrationName[]> {
  const { wal, random } = options;
  const unknown = await findForgottenRegistrations(wal, metadata.view, await wal.registrations());
  unknown.sort((left, right) => left.nodeId - right.nodeId || left.nodeEpoch - right.nodeEpoch);
  for (const name of unknown) {
    // Nodes that start concurrently on a database that lost commands re-create the same registrations.
    if (metadata.view.registration(name) !== null) continue;
    const replaces = metadata.view.node(name.nodeId)?.lastEpoch ?? null;
    if (replaces !== null && name.nodeEpoch <= replaces) {
      throw new PicoError(
        "corrupt",
        `the WAL of ${formatRegistration(name)} is in ${wal.description}, but the command log contains only a later epoch of that node`,
        {},
      );
    }
    const payload = encodeBatch([registerCommand(options, metadata, name, replaces), ...others].map(encodeCommand));
    const fences = replaces === null ? [] : [{ victim: { nodeId: name.nodeId, nodeEpoch: replaces }, counter: null }];
    await sql.insertBatch({ rowId: randomHex(random, 16), proposer: name, batch: 0, payload, fences });
    await metadata.catchUp();
  }
  return unknown;
}

/** The findings that a restore writes to the restored log. */
export interface RestoreRegistration {
  /** Registrations whose WAL is permanently lost. */
  readonly lost: readonly RegistrationEntry[];
  /** The highest ids that were seen anywhere. */
  readonly streamIdMax: number;
  readonly objectIdMax: number;
  /** Whether the restore gives up records that it knows of. */
  readonly isLossAccepted: boolean;
  /** Whether the store has data objects that the restored state does not know. */
  readonly hasOrphans: boolean;
}

/**
 * Registers the restore, fences live registrations, ends lost ones and raises the ids. Then ends its own registration. Returns that, and a
 * sentence about each of the remains that it keeps.
 */
export async function registerRestore(
  options: RestoreOptions,
  { metadata }: RestoredLog,
  seen: RestoreRegistration,
): Promise<{ readonly self: RegistrationName; readonly kept: readonly string[] }> {
  const wals = [...metadata.view.unendedRegistrations()].map(({ name }) => name);
  const self = await fenceAll(options, metadata);
  const post = (notice: string): Promise<void> => postNoticeAsRestore(metadata, notice);
  // The mirror has no heartbeats, so nothing shows whether each WAL is complete, or whether the bucket is an earlier copy.
  await post(lossNoticeName(self));
  await propose(metadata, raiseIds(metadata, seen));
  const keptWals = seen.isLossAccepted ? wals : [];
  // Orphans have records even if none are lost. No erasure searches them, and its status can name them only if they are kept.
  const kept = seen.isLossAccepted || seen.hasOrphans ? await keepRemains(metadata.view, keptWals, post) : [];
  for (const { name, committedNumber } of seen.lost) {
    await propose(metadata, { type: "end", victim: name, lastNumber: committedNumber, successor: null });
  }
  assertApplied("end", await metadata.end(0));
  return { self, kept };
}

/** A restore creates no other stream, so the notice gets the first unused id of its registration. */
export async function postNoticeAsRestore(metadata: MetadataLog, name: string): Promise<void> {
  let [streamId] = (metadata.registration && metadata.view.registration(metadata.registration))?.streamIdBlocks ?? [];
  assert(streamId !== undefined, "the restore is registered");
  while (metadata.view.streamById(streamId) !== null) streamId += 1;
  await postNotice(metadata, name, streamId);
}

type WalName = Pick<CommandOf<"register">, "wal">;

/** Registers the restore, fences every other registration, and raises the log's command version. Returns its own registration. */
export async function fenceAll(
  options: Pick<RestoreOptions, "nodeId" | "clock"> & WalName,
  metadata: MetadataLog,
): Promise<RegistrationName> {
  const { nodeId, clock } = options;
  const replaces = metadata.view.node(nodeId)?.lastEpoch ?? null;
  const self = { nodeId, nodeEpoch: Math.max(clock.nowMs(), (replaces ?? -1) + 1) };
  const command = registerCommand(options, metadata, self, replaces);
  assertApplied("register", await metadata.register(command, null, persistedSlots(metadata.view, self.nodeId, command.slots)));
  for (const { name, state } of [...metadata.view.registrations()]) {
    if (state !== "live" || sameRegistration(name, self)) continue;
    // Its database is gone, so a process still running on it is no longer part of this cluster.
    assertApplied("fence", await metadata.propose({ type: "fence", victim: name }, [{ victim: name, counter: null }]).outcome);
  }
  for (const raise of commandsToRaiseLog(metadata.view)) await propose(metadata, raise);
  return self;
}

/** Returns a command that raises the next ids above all assigned ones, including those assigned by lost commands. */
export function raiseIds(
  { nextIds: { nextStreamId, nextObjectId } }: Pick<MetadataLog, "nextIds">,
  { streamIdMax, objectIdMax }: Pick<RestoreRegistration, "streamIdMax" | "objectIdMax">,
): Command {
  return {
    type: "raise_ids",
    nextStreamId: Math.max(nextStreamId, streamIdMax + 1) + RESTORE_STREAM_ID_GAP,
    nextObjectId: Math.max(nextObjectId, objectIdMax + 1) + RESTORE_OBJECT_ID_GAP,
  };
}

function registerCommand({ wal }: WalName, { view }: MetadataLog, node: RegistrationName, replaces: number | null): CommandOf<"register"> {
  return {
    type: "register",
    node,
    addresses: { pico: null, durableStreams: null, admin: null },
    wal: { kind: wal.kind, description: wal.description },
    slots: lastStartedSlots(view, node.nodeId) ?? 1,
    failoverTimeoutMs: FAILOVER_TIMEOUT_MS_DEFAULT,
    commandVersion: COMMAND_VERSION,
    replaces,
  };
}

export async function propose(metadata: MetadataLog, command: Command): Promise<void> {
  assertApplied(command.type, await metadata.propose(command).outcome);
}

function assertApplied(what: string, outcome: Outcome): void {
  if (!outcome.applied) throw new PicoError("internal", `the restore's ${what} command was rejected (${outcome.code})`);
}
