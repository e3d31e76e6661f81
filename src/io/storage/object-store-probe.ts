/**
 * Verifies at startup that a store supports conditional creates.
 *
 * The probe creates a random key, creates it again with different bytes, reads it back and deletes it. A store that accepts
 * the second create cannot hold a WAL, because two writers of the same segment would both succeed.
 *
 * An interrupted probe leaves its key in the store. Each probe deletes such leftovers if they are old and contain exactly what
 * a probe writes; it never deletes anything else. A failed delete is reported but does not fail the probe: the node can still
 * serve, and the operator should know.
 */
import { equalBytes, utf8Encoder } from "../../lib/bytes.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { type Random, randomHex } from "../../lib/random.ts";
import type { ListedObject, ObjectStore } from "./object-store.ts";

/** How many leftover keys one probe checks, and how old they must be to be deleted. */
const PROBE_LEFTOVERS_MAX = 100;
export const PROBE_LEFTOVER_AGE_MS = 60 * 60_000;

const NAME = /^[0-9a-f]{32}$/;

/** A probe key that could not be deleted. */
export interface UndeletedProbe {
  readonly key: string;
  /** The store's error message. */
  readonly reason: string;
}

/**
 * Returns the keys that could not be deleted. Throws `settings` if the store lacks a required feature, and propagates errors
 * from all store calls except deletes. `cluster` is the first segment of every key.
 */
export async function probeObjectStore(store: ObjectStore, cluster: string, random: Random): Promise<readonly UndeletedProbe[]> {
  const prefix = `${cluster}/probe/`;
  const key = `${prefix}${randomHex(random, 16)}`;
  const undeleted: UndeletedProbe[] = [];
  try {
    const first = await store.create(key, contentsOf(key, 1));
    if (first !== "created") throw missingFeatureError(store, `creating a new key did not succeed (${first})`);
    if ((await store.create(key, contentsOf(key, 2))) !== "exists") {
      throw missingFeatureError(store, "creating an existing key was not rejected (If-None-Match: *)");
    }
    const stored = await store.read(key);
    if (stored === null) throw missingFeatureError(store, "a newly created object was not visible to the next read");
    if (!equalBytes(stored, contentsOf(key, 1)))
      throw missingFeatureError(store, "a rejected create changed the object (If-None-Match: *)");
    undeleted.push(...(await remove(store, await findLeftovers(store, prefix, key))));
  } catch (error) {
    throw isMissingFeature(error)
      ? missingFeatureError(store, error.message, `${REMEDY} and the options in the URI, such as encryption`)
      : error;
  } finally {
    // The key is random, so any object there belongs to this probe. If the delete fails, a later probe removes it.
    undeleted.push(...(await remove(store, [key])));
  }
  return undeleted;
}

async function findLeftovers(store: ObjectStore, prefix: string, ownKey: string): Promise<readonly string[]> {
  const { objects } = await store.list(prefix, { after: null, limit: PROBE_LEFTOVERS_MAX });
  // Measure age by the store's clock only. If there is more than one page of leftovers, the next probe continues.
  const nowMs = objects.find(({ key }) => key === ownKey)?.modifiedMs ?? Math.max(0, ...objects.map(({ modifiedMs }) => modifiedMs));
  const old: string[] = [];
  for (const object of objects) {
    const isOld = object.key !== ownKey && nowMs - object.modifiedMs >= PROBE_LEFTOVER_AGE_MS;
    if (isOld && (await isProbeObject(store, prefix, object))) old.push(object.key);
  }
  return old;
}

/** Deletes the keys and returns those that could not be deleted. */
async function remove(store: ObjectStore, keys: readonly string[]): Promise<readonly UndeletedProbe[]> {
  if (keys.length === 0) return [];
  try {
    const outcomes = await store.delete(keys);
    return outcomes.flatMap((outcome) => (outcome.deleted ? [] : [{ key: outcome.key, reason: `${outcome.code}: ${outcome.message}` }]));
  } catch (error) {
    return keys.map((key) => ({ key, reason: messageOf(error) }));
  }
}

async function isProbeObject(store: ObjectStore, prefix: string, { key, sizeBytes }: ListedObject): Promise<boolean> {
  if (!NAME.test(key.slice(prefix.length)) || sizeBytes !== contentsOf(key, 1).length) return false;
  const stored = await store.read(key);
  return stored !== null && (equalBytes(stored, contentsOf(key, 1)) || equalBytes(stored, contentsOf(key, 2)));
}

function contentsOf(key: string, create: 1 | 2): Uint8Array {
  return utf8Encoder.encode(`pico probe of conditional creates, ${create} ${key}\n`);
}

/** Recognizes how stores reject an unsupported header. Only the store's message may say which header it was. */
function isMissingFeature(error: unknown): error is PicoError {
  return error instanceof PicoError && (error.details.status === 501 || error.details.code === "NotImplemented");
}

const REMEDY = "use a store that supports conditional creates (If-None-Match: *)";

function missingFeatureError(store: ObjectStore, problem: string, remedy = REMEDY): PicoError {
  return new PicoError("settings", `${store.description} lacks a required feature: ${problem}; ${remedy}`, { isStartup: true });
}
