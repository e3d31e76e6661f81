/**
 * Finds out whether the database has lost commands, for a start, `pico doctor`, a backup and a restore from the mirror.
 *
 * There are two witnesses. A marker in the store records a row that the command log once had (`engine/gc/markers.ts`). And a node registers
 * before it writes to a WAL, so the database must know every registration that has one.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { findLostMarkers, type MarkedLog } from "../../engine/gc/lost-markers.ts";
import { markerKey } from "../../engine/gc/markers.ts";
import type { WalStore } from "../../engine/wal/wal-store.ts";
import type { View } from "../../metadata/state/view.ts";
import { isOfOtherCopy } from "./copy-marks.ts";

export interface LostCommandsDeps extends MarkedLog {
  readonly wal: Pick<WalStore, "description" | "copyMarks">;
}

/** It must be read before the view is brought up to date. A healthy cluster only moves forward, so the view then covers all of it. */
export interface Witnesses {
  readonly markerIndexes: readonly number[];
  /** The registrations that have a WAL. */
  readonly writers: readonly RegistrationName[];
}

export interface LostCommands {
  /** Identifies the witness. */
  readonly key: string;
  /** Says what the database lacks, as in "its command log lacks commands 5 to 9, …". */
  readonly problem: string;
}

/** Returns the first sign of lost commands, or null. Throws the errors of the stores and the database. */
export async function findLostCommands(deps: LostCommandsDeps, { markerIndexes, writers }: Witnesses): Promise<LostCommands | null> {
  const { store, wal, clusterId, metadata } = deps;
  // Every marker is checked: a node that did not notice the loss may have continued and written a higher one.
  const [marker] = await findLostMarkers(deps, markerIndexes);
  if (marker !== undefined) {
    const key = markerKey(clusterId, marker.index);
    return { key, problem: `its command log lacks ${marker.lost}, recorded by ${key} in ${store.description}` };
  }
  const later = writers.filter(({ nodeId, nodeEpoch }) => nodeEpoch > (metadata.view.node(nodeId)?.lastEpoch ?? -1));
  const [unknown] = await findForgottenRegistrations(wal, metadata.view, later);
  if (unknown === undefined) return null;
  const name = formatRegistration(unknown);
  return { key: `registration/${name}`, problem: `it does not know the registration ${name}, whose WAL is in ${wal.description}` };
}

/** Returns those of the `writers` that have run in this cluster, although the view does not know them. */
export async function findForgottenRegistrations(
  wal: Pick<WalStore, "copyMarks">,
  view: View,
  writers: readonly RegistrationName[],
): Promise<RegistrationName[]> {
  const forgotten: RegistrationName[] = [];
  for (const name of writers) if (view.registration(name) === null && !(await isOfOtherCopy(wal, view, name))) forgotten.push(name);
  return forgotten;
}
