/**
 * Finds out whether the store lacks its newest data objects, and remembers that an operator has accepted their loss.
 *
 * A lost object stays in the metadata, so that its records fail to read and can still be put back. Every later start would miss it
 * again. So a start with `--accept-missing` stores a note at `<cluster>/loss/<index>`, which excuses the objects that were live at that
 * index of the command log. The note is in the store, so that another or an older store is not excused.
 */
import { listAll, type ObjectStore } from "../../io/storage/object-store.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { type ObjectEntry, objectKey } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { Obstacle } from "./obstacles.ts";

/** How many of the newest data objects startup looks for in the bucket. */
export const NEWEST_OBJECTS_CHECKED = 8;
const NEWEST_OBJECTS = "the newest data objects";

export interface MissingObjectsDeps {
  readonly metadata: Pick<Metadata, "view" | "catchUp">;
  readonly store: ObjectStore;
  readonly clusterId: string;
}

/** Returns the keys of the newest data objects that are missing, unless their loss was accepted. */
export async function findMissingObjects(deps: MissingObjectsDeps): Promise<readonly string[]> {
  const { metadata, store, clusterId } = deps;
  const newest = newestObjects(metadata.view);
  const sizes = await Promise.all(newest.map((entry) => store.size(objectKey(clusterId, entry))));
  const absent = newest.filter((_, at) => sizes[at] === null);
  if (absent.length === 0) return [];
  const acceptedIndex = await readAcceptedIndex(deps);
  // An object may have been replaced and deleted in the meantime.
  await metadata.catchUp();
  return absent
    .filter(({ objectId, liveIndex }) => metadata.view.object(objectId)?.state === "live" && (liveIndex ?? 0) > acceptedIndex)
    .map((entry) => objectKey(clusterId, entry));
}

export function missingObjectsObstacle(store: ObjectStore, missing: readonly string[]): Obstacle {
  return {
    kind: "late_objects",
    message: `${store.description} is older than the database: of the newest data objects it lacks ${missing.join(", ")}`,
    remedy: "stop this node, copy the bucket again from a complete source, and restart",
    consequence: "the streams of all missing objects return 500, until those are back or the streams are deleted",
  };
}

/** A start waits after this error, because a copy or a replication may still deliver the objects. */
export function waitForObjectsError(message: string): PicoError {
  return new PicoError("unavailable", message, { retryAfterSeconds: 60, where: NEWEST_OBJECTS });
}

export function isMissingObjectsError(error: unknown): boolean {
  return isPicoError(error, "unavailable") && error.details.where === NEWEST_OBJECTS;
}

/** Writes nothing if no object is missing. Store errors are rethrown. */
export async function acceptMissingObjects(deps: MissingObjectsDeps, log: Logger): Promise<void> {
  const { metadata, store, clusterId } = deps;
  const { appliedIndex } = metadata.view;
  const missing = await findMissingObjects(deps);
  if (missing.length === 0) return;
  await store.create(`${notePrefix(clusterId)}${appliedIndex}`, utf8Encoder.encode("accepted with --accept-missing\n"));
  log.warn("data objects are missing; accepting the loss because of --accept-missing. pico admin scrub lists them all", {
    newest: missing.join(", "),
  });
}

/** Returns 0 if no loss was ever accepted. */
async function readAcceptedIndex({ store, clusterId }: MissingObjectsDeps): Promise<number> {
  const prefix = notePrefix(clusterId);
  let highest = 0;
  for await (const { key } of listAll(store, prefix)) {
    const index = Number(key.slice(prefix.length));
    if (index > highest) highest = index;
  }
  return highest;
}

function notePrefix(clusterId: string): string {
  return `${clusterId}/loss/`;
}

/** Returns the objects that became live most recently. */
function newestObjects(view: View): ObjectEntry[] {
  const newest: ObjectEntry[] = [];
  for (const entry of view.objects()) {
    if (entry.state !== "live") continue;
    const at = newest.findIndex((other) => (other.liveIndex ?? 0) < (entry.liveIndex ?? 0));
    newest.splice(at < 0 ? newest.length : at, 0, entry);
    if (newest.length > NEWEST_OBJECTS_CHECKED) newest.pop();
  }
  return newest;
}
