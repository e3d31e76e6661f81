/**
 * What the cluster keeps because an operator has accepted a loss, or a restore from the mirror has found orphans. These *remains* would
 * otherwise be deleted as garbage, but they may hold the only copy of lost records:
 *
 * - `wal-<registration>` is whatever is left of that WAL, or turns up later.
 * - `orphans-<object id>` are the data objects below that id which the metadata does not need.
 *
 * The notice `kept <name>` keeps them, until an operator adds the notice `released <name>`. The first is not deleted instead, because only a
 * stream's owner could do that. A copy of the cluster has stores of its own, and keeps nothing for its original.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import type { ObjectEntry, StreamEntry } from "./entries.ts";
import { untrackedLossNotices } from "./losses.ts";
import { lastRestore } from "./restores.ts";
import type { View } from "./view.ts";

const KEPT_PREFIX = "kept ";
const RELEASED_PREFIX = "released ";
const WAL_NAME = /^wal-(-?\d+)@(\d+)$/;
const ORPHANS_NAME = /^orphans-(\d+)$/;

export type RemainsView = Pick<View, "hasKeptNotices" | "listStreams" | "streamByName" | "registrations">;

export type Remains =
  | { readonly kind: "wal"; readonly registration: RegistrationName }
  | { readonly kind: "orphans"; readonly belowObjectId: number };

export type KeptRemains = Remains & { readonly keptAtMs: number };

/** Returns the name by which an operator releases them. */
export function remainsName(remains: Remains): string {
  return remains.kind === "wal" ? `wal-${formatRegistration(remains.registration)}` : `orphans-${remains.belowObjectId}`;
}

export function keptNoticeName(remains: Remains): string {
  return KEPT_PREFIX + remainsName(remains);
}

export function isKeptNotice(streamName: string): boolean {
  return streamName.startsWith(KEPT_PREFIX);
}

/** It searches the streams' names, so read `View.hasKeptNotices` instead. */
export function findsKeptNotice(view: Pick<View, "listStreams">): boolean {
  return view.listStreams(KEPT_PREFIX, null, 1).length > 0;
}

export function releasedNoticeName(name: string): string {
  return RELEASED_PREFIX + name;
}

export function remainsNotices(view: RemainsView): StreamEntry[] {
  return [KEPT_PREFIX, RELEASED_PREFIX].flatMap((prefix) => view.listStreams(prefix, null, Number.POSITIVE_INFINITY));
}

/** Returns the remains that no operator has released, in the order of their names. */
export function listKeptRemains(view: RemainsView): KeptRemains[] {
  if (!view.hasKeptNotices) return [];
  const notices = view.listStreams(KEPT_PREFIX, null, Number.POSITIVE_INFINITY);
  const firstOwnStreamId = firstOwnStreamIdOf(view);
  return notices.flatMap(({ streamId, name: noticeName, createdAtMs }) => {
    const name = noticeName.slice(KEPT_PREFIX.length);
    const remains = parseRemainsName(name);
    const isKept = remains !== null && streamId >= firstOwnStreamId && view.streamByName(releasedNoticeName(name)) === null;
    return isKept ? [{ ...remains, keptAtMs: createdAtMs }] : [];
  });
}

/** Whether an older release has accepted a loss, and no node has kept the orphans since. */
export function hasUnkeptOrphans(view: RemainsView): boolean {
  const kept = view.listStreams(`${KEPT_PREFIX}orphans-`, null, Number.POSITIVE_INFINITY);
  return untrackedLossNotices(view).some(
    (loss) => loss.streamId >= firstOwnStreamIdOf(view) && !kept.some(({ createdAtMs }) => createdAtMs >= loss.createdAtMs),
  );
}

/** The notices below this id are those of a copy's original. */
function firstOwnStreamIdOf(view: RemainsView): number {
  return lastRestore(view)?.streamIdBlocks[0] ?? 0;
}

function parseRemainsName(name: string): Remains | null {
  const [, nodeId, nodeEpoch] = WAL_NAME.exec(name) ?? [];
  if (nodeId !== undefined) return { kind: "wal", registration: { nodeId: Number(nodeId), nodeEpoch: Number(nodeEpoch) } };
  const [, objectId] = ORPHANS_NAME.exec(name) ?? [];
  return objectId === undefined ? null : { kind: "orphans", belowObjectId: Number(objectId) };
}

/** Returns the remains that include this WAL, or null if it may be deleted. */
export function findKeptWal(kept: readonly KeptRemains[], registration: RegistrationName): KeptRemains | null {
  return kept.find((remains) => remains.kind === "wal" && sameRegistration(remains.registration, registration)) ?? null;
}

/** Returns the remains that include this object, which has left the metadata, or null if it may be deleted. */
export function findKeptOrphan(kept: readonly KeptRemains[], objectId: number): KeptRemains | null {
  return kept.find((remains) => remains.kind === "orphans" && objectId < remains.belowObjectId) ?? null;
}

/**
 * Whether garbage collection must leave this object in the store, as an orphan. A lost command may have committed one that was only
 * prepared, and one that was already destroyed may have been merged into an object that is lost.
 */
export function isKeptObject(kept: readonly KeptRemains[], { objectId, liveIndex, destroyedAtMs }: ObjectEntry): boolean {
  return kept.some((remains) => {
    if (remains.kind !== "orphans" || objectId >= remains.belowObjectId) return false;
    return liveIndex === null || (destroyedAtMs !== null && destroyedAtMs <= remains.keptAtMs);
  });
}

/** Says what is kept and where, for an operator. */
export function describeRemains(view: Pick<View, "registration">, remains: Remains): string {
  if (remains.kind === "orphans") return "the orphans from before the loss, which pico admin scrub lists";
  const location = view.registration(remains.registration)?.wal.description;
  return `the WAL of ${formatRegistration(remains.registration)}${location === undefined ? "" : `, which was written to ${location}`}`;
}

/** Returns the commands that delete the remains. The orphans of several losses overlap, so all of those must be released. */
export function deletionCommandOf(view: RemainsView, remains: Remains): string {
  const release = (name: string): string => `pico admin gc release ${name}`;
  if (remains.kind === "wal") return release(remainsName(remains));
  return [...keptOrphansNames(view).map(release), "pico admin scrub --delete-orphans"].join(" && ");
}

export function keptOrphansNames(view: RemainsView): string[] {
  return listKeptRemains(view)
    .filter(({ kind }) => kind === "orphans")
    .map(remainsName);
}
