/**
 * The registrations of a restored log. Those whose WAL is in the store and which the log does not know are taken back;
 * then the restore registers itself above every epoch that was ever seen, and nobody who lived on the lost database
 * counts as alive any more.
 */
import { PicoError } from "../lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import { FAILOVER_TIMEOUT_MS_DEFAULT } from "../lib/limits.ts";
import { randomHex } from "../lib/random.ts";
import type { Command, Outcome } from "../metadata/commands/command.ts";
import { COMMAND_VERSION, encodeBatch, encodeCommand } from "../metadata/commands/command-format.ts";
import type { CommandOf } from "../metadata/commands/outcome.ts";
import { keptSlots, lastStartedSlots } from "../metadata/membership/persisted-slots.ts";
import type { MetadataLog } from "../metadata/metadata-log.ts";
import type { RegistrationEntry } from "../metadata/state/entries.ts";
import type { RestoredLog } from "./log.ts";
import type { RestoreOptions } from "./options.ts";

/** Ids passed over: far more than can have been handed out since the last mirrored command. */
const RESTORE_STREAM_ID_GAP = 2 ** 36;
const RESTORE_OBJECT_ID_GAP = 2 ** 32;

/**
 * Registers those whose WAL is there and whose register command is not. Throws `corrupt` where the log has a later life instead.
 * `others` are applied in the same row behind each: once the last is known nothing may tell any more that commands were lost.
 */
export async function takeBack(
  options: Pick<RestoreOptions, "wal" | "random">,
  { sql, metadata }: Pick<RestoredLog, "sql" | "metadata">,
  others: readonly Command[] = [],
): Promise<readonly RegistrationName[]> {
  const { wal, random } = options;
  const found = [...(await wal.registrations())];
  const unknown = found.filter((name) => metadata.view.registration(name) === null);
  unknown.sort((left, right) => left.nodeId - right.nodeId || left.nodeEpoch - right.nodeEpoch);
  for (const name of unknown) {
    // Nodes that start together on a database that lost commands take back the same.
    if (metadata.view.registration(name) !== null) continue;
    const replaces = metadata.view.node(name.nodeId)?.lastEpoch ?? null;
    if (replaces !== null && name.nodeEpoch <= replaces) {
      throw new PicoError(
        "corrupt",
        `the WAL of ${formatRegistration(name)} is in ${wal.description}, and the log knows a later life but not this one`,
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

/** What the restored log gets of the restore itself. */
export interface RestoreRegistration {
  /** Registrations of whose WAL nothing will ever come. */
  readonly lost: readonly RegistrationEntry[];
  /** The highest ids that were seen anywhere. */
  readonly streamIdMax: number;
  readonly objectIdMax: number;
}

/** Registers the restore, fences whoever is alive, ends the lost, raises the ids, and ends the restore's own registration, which it returns. */
export async function registerRestore(
  options: RestoreOptions,
  { metadata }: RestoredLog,
  seen: RestoreRegistration,
): Promise<RegistrationName> {
  const { nodeId, clock } = options;
  const replaces = metadata.view.node(nodeId)?.lastEpoch ?? null;
  const self = { nodeId, nodeEpoch: Math.max(clock.nowMs(), (replaces ?? -1) + 1) };
  const command = registerCommand(options, metadata, self, replaces);
  assertApplied("register", await metadata.register(command, null, keptSlots(metadata.view, self.nodeId, command.slots)));
  for (const { name, state } of [...metadata.view.registrations()]) {
    if (state !== "live" || sameRegistration(name, self)) continue;
    // Its database is gone: whoever still runs on it is no part of this cluster any more.
    assertApplied("fence", await metadata.propose({ type: "fence", victim: name }, [{ victim: name, counter: null }]).outcome);
  }
  for (const { name, committedNumber } of seen.lost) {
    await propose(metadata, { type: "end", victim: name, lastNumber: committedNumber, heir: null });
  }
  await propose(metadata, raiseIds(metadata, seen));
  assertApplied("end", await metadata.end(0));
  return self;
}

/** Above all ids that were given out, also by commands of which nothing is left. */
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

function registerCommand(
  { wal }: Pick<RestoreOptions, "wal">,
  { view }: MetadataLog,
  node: RegistrationName,
  replaces: number | null,
): CommandOf<"register"> {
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

async function propose(metadata: MetadataLog, command: Command): Promise<void> {
  assertApplied(command.type, await metadata.propose(command).outcome);
}

function assertApplied(what: string, outcome: Outcome): void {
  if (!outcome.applied) throw new PicoError("internal", `the ${what} of the restore was refused (${outcome.code})`);
}
