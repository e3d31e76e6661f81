/** References of jobs. Each starts with a hash of its queue's stored name, as in `src/wire/jobs.ts`. */
import { sendForJson } from "../requests.js";
import { findRefOfId, listQueues } from "./api.js";

/** The time has 13 digits, so that neither an id such as `inv-2030-01-31` nor half a reference passes for one. */
const REF = /^([0-9a-z]{1,7})-(\d{1,15})-(\d{1,15})-(\d{13})$/;
const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;
const PAGE_NAMES = 1000;
const UNKNOWN_QUEUE = "a queue that has been deleted, or that your token may not see";

class MissingIdError extends Error {}

/** Returns `{ prefix, segment, offset, sentAtMs }`, or null if the text is not a reference. */
export function parseRef(text) {
  const [, prefix, segment, offset, time] = REF.exec(text) ?? [];
  return prefix === undefined ? null : { prefix, segment: Number(segment), offset: Number(offset), sentAtMs: Number(time) };
}

/** MurmurHash2, in base 36. */
export function refPrefixOf(storedName) {
  const bytes = new TextEncoder().encode(storedName);
  const words = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const wordsEnd = bytes.length - (bytes.length % 4);
  let hash = SEED ^ bytes.length;
  for (let at = 0; at < wordsEnd; at += 4) {
    const mixed = Math.imul(words.getInt32(at, true), MULTIPLIER);
    hash = Math.imul(hash, MULTIPLIER) ^ Math.imul(mixed ^ (mixed >>> 24), MULTIPLIER);
  }
  for (const [at, byte] of bytes.subarray(wordsEnd).entries()) hash ^= byte << (8 * at);
  if (bytes.length > wordsEnd) hash = Math.imul(hash, MULTIPLIER);
  hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER);
  return ((hash ^ (hash >>> 15)) >>> 0).toString(36);
}

/** Returns a function that adds the token's automatic prefix, if it has one, to a queue's name. */
export async function loadNameResolver(signal) {
  const { scope } = (await sendForJson("/admin/identity", { signal })).value;
  const prefix = scope.autoPrefixStreams ? scope.streams[0].prefix : "";
  return (name) => (name.startsWith(prefix) ? name : `${prefix.replace(/\/$/, "")}/${name.replace(/^\/+/, "")}`);
}

/** Returns the `{ name, ref }` of a job that the user has named on the page of the queue `name`, by its reference or by its id. */
export async function locateJob(name, text, signal) {
  if (parseRef(text) === null) return locateById(name, text, signal);
  const isOwner = await loadOwnerTest(text, name, signal);
  if (isOwner(name)) return { name, ref: text };
  // An id such as `shop-12-7-1798677346061` has the form of a reference. A lookup that fails must not hide another queue's job.
  try {
    return await locateById(name, text, signal);
  } catch (error) {
    const owner = await findQueue(isOwner, signal);
    if (owner !== null) return { name: owner, ref: text };
    throw error instanceof MissingIdError ? new Error(`${error.message} If it is a reference, it belongs to ${UNKNOWN_QUEUE}.`) : error;
  }
}

/** Returns the name of the queue that a reference belongs to. It lists the queues only if that is not `likelyName`. */
export async function findQueueOf(ref, likelyName, signal) {
  const isOwner = await loadOwnerTest(ref, likelyName, signal);
  const owner = isOwner(likelyName) ? likelyName : await findQueue(isOwner, signal);
  if (owner === null) throw new Error(`The job ${ref} belongs to ${UNKNOWN_QUEUE}.`);
  return owner;
}

async function locateById(name, id, signal) {
  const ref = await findRefOfId(name, id, signal);
  if (ref !== null) return { name, ref };
  throw new MissingIdError(`No job has the id "${id}". If it was cancelled, or ended a while ago, search the finished jobs for it.`);
}

/** Returns a function that tells whether the reference belongs to the queue of a name. */
async function loadOwnerTest(ref, likelyName, signal) {
  const { prefix } = parseRef(ref);
  if (refPrefixOf(likelyName) === prefix) return (name) => name === likelyName;
  const storedNameOf = await loadNameResolver(signal);
  return (name) => refPrefixOf(storedNameOf(name)) === prefix;
}

async function findQueue(isWanted, signal) {
  for (let cursor = ""; cursor !== undefined; ) {
    const { items, next } = await listQueues({ cursor, limit: PAGE_NAMES, signal });
    const name = items.find(isWanted);
    if (name !== undefined) return name;
    cursor = next;
  }
  return null;
}
