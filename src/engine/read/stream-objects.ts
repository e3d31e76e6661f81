/**
 * Finds the live data objects that contain a stream, for the admin API. No stream request waits for this search. It reads the
 * newest objects first, a few at a time, and stops when it has enough results.
 *
 * Known limit: the first read of a stream checks every object whose range covers it: all unmerged objects of level 0, and at most
 * seven of each deeper level. The result is cached.
 */

import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { TailState } from "../records/tail-state.ts";
import { OBJECT_READS_MAX } from "./limits.ts";
import type { ObjectReader } from "./object-reader.ts";

/** The most data objects that one search reads. */
export const INSPECTED_OBJECTS_MAX = 256;

export interface StreamObject {
  readonly object: ObjectEntry;
  /** The stream's first offset in the object, or null if the object has only its tail state. */
  readonly startOffset: number | null;
  /** The stream's tail as of this object, or null if the stream continues in another object of the same run. */
  readonly endOffset: number | null;
}

export interface StreamObjects {
  /** The newest tail state in the objects that were read, or null if they have none. */
  readonly tail: TailState | null;
  /** Newest first. */
  readonly objects: readonly StreamObject[];
  /** The number of live objects whose range covers the stream. An upper bound on the number that contain it. */
  readonly coveringCount: number;
  /** Whether all of the covering objects were read. */
  readonly isComplete: boolean;
}

interface Found {
  readonly tail: TailState | null;
  readonly streamObject: StreamObject;
}

/** How many times to search if objects are replaced during the search. */
const SEARCHES_MAX = 3;

/** Thrown if the store does not have an object that is in the view. */
class MissingObject extends Error {
  constructor(readonly object: ObjectEntry) {
    super();
  }
}

/**
 * Throws `corrupt` if an object is corrupt, or is missing although it is live in the newest view. Throws `unavailable` if
 * objects are replaced faster than they can be read. Errors from the store and the database are passed on.
 */
export async function findStreamObjects(
  metadata: Pick<Metadata, "view" | "catchUp">,
  readers: ObjectReader,
  streamId: number,
  objectsMax: number,
  /** A compacted stream has its oldest records under the id of its base. */
  baseId?: number,
): Promise<StreamObjects> {
  const own = await findById(metadata, readers, streamId, objectsMax);
  if (baseId === undefined) return own;
  const older = await findById(metadata, readers, baseId, objectsMax);
  return {
    tail: own.tail,
    objects: [...own.objects, ...older.objects].slice(0, objectsMax),
    coveringCount: own.coveringCount + older.coveringCount,
    isComplete: own.isComplete && older.isComplete,
  };
}

async function findById(
  metadata: Pick<Metadata, "view" | "catchUp">,
  readers: ObjectReader,
  streamId: number,
  objectsMax: number,
): Promise<StreamObjects> {
  for (let search = 1; search <= SEARCHES_MAX; search++) {
    try {
      return await searchOnce(metadata.view, readers, streamId, objectsMax);
    } catch (error) {
      if (!(error instanceof MissingObject)) throw error;
      // The object may have been merged since the view was read. If so, search again to include its replacement.
      await metadata.catchUp();
      if (metadata.view.object(error.object.objectId)?.state !== "live") continue;
      const what = readers.describe(error.object);
      throw new PicoError("corrupt", `stream ${streamId}: ${what} is missing from the store`, { where: what });
    }
  }
  const message = `stream ${streamId}: its data objects are being replaced faster than they can be read; try again`;
  throw new PicoError("unavailable", message, { retryAfterSeconds: 1 });
}

async function searchOnce(view: View, readers: ObjectReader, streamId: number, objectsMax: number): Promise<StreamObjects> {
  // Dedicated objects sort last whatever their age, so start with the objects that may hold the tail.
  const covering = [...new Set([...view.liveObjectsAtTailOf(streamId), ...view.liveObjectsOf(streamId)])];
  const objects: StreamObject[] = [];
  let tail: TailState | null = null;
  let inspectedCount = 0;
  const isEnough = () => inspectedCount >= INSPECTED_OBJECTS_MAX || (tail !== null && objects.length >= objectsMax);
  while (inspectedCount < covering.length && !isEnough()) {
    const group = covering.slice(inspectedCount, inspectedCount + OBJECT_READS_MAX);
    inspectedCount += group.length;
    const found = await mapConcurrently(group, OBJECT_READS_MAX, (object) => inspectObject(readers, object, streamId));
    for (const held of found) {
      if (held === null) continue;
      if (held.tail !== null && held.tail.changeNumber > (tail?.changeNumber ?? -1)) tail = held.tail;
      objects.push(held.streamObject);
    }
  }
  const offsetOf = ({ startOffset, endOffset }: StreamObject): number => startOffset ?? endOffset ?? 0;
  objects.sort((left, right) => offsetOf(right) - offsetOf(left));
  return { tail, objects: objects.slice(0, objectsMax), coveringCount: covering.length, isComplete: inspectedCount >= covering.length };
}

/** Returns what one object contains of the stream, or null if it contains nothing. */
async function inspectObject(readers: ObjectReader, object: ObjectEntry, streamId: number): Promise<Found | null> {
  const tail = await readers.readTailState(object, streamId);
  const batches = tail === "object_missing" ? tail : await readers.readBatches(object, streamId, 0, 1);
  if (tail === "object_missing" || batches === "object_missing") throw new MissingObject(object);
  const [first] = batches;
  if (tail === null && first === undefined) return null;
  return { tail, streamObject: { object, startOffset: first?.baseOffset ?? null, endOffset: tail?.nextOffset ?? null } };
}
