/** Finds the queue and the reference of a job that a link or another job names. */
import { formatDuration } from "../../format.js";
import { describeQueue, listQueues, lookUpId } from "../api.js";
import { searchQueue } from "../find/queue-search.js";
import { loadNameResolver, parseRef, refPrefixOf } from "../refs.js";

const PAGE_NAMES = 1000;
const UNKNOWN_QUEUE = "a queue that has been deleted, or that your token may not see";

class MissingIdError extends Error {}

/** Returns the `{ name, ref }` of a job that the user has named on the page of the queue `name`, by its reference or by its id. */
export async function locateJob(name, text, signal) {
  if (parseRef(text) === null) return locateById(name, text, signal);
  const isOwner = await loadOwnerTest(text, name, signal);
  if (isOwner(name)) return { name, ref: text };
  // An id such as `shop-12-7-1798677346061` has the form of a reference. A lookup that fails must not hide another queue's job.
  const [{ value: found }] = await Promise.allSettled([lookUpId(name, text, signal)]);
  if (found?.ref) return { name, ref: found.ref };
  const owner = await findQueue(isOwner, signal);
  if (owner !== null) return { name: owner, ref: text };
  // The finished jobs come last, so that a link to a parent in another queue does not search them.
  try {
    return await locateById(name, text, signal);
  } catch (error) {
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
  const { match, gap, lacksStream } = await searchQueue(name, id, signal);
  if (parseRef(match?.ref ?? "") !== null) return { name, ref: match.ref };
  if (gap !== undefined)
    throw new MissingIdError(`Search the Finished tab for the id "${id}". The queue has no such job, but ${gap.replace(/\.$/, "")}.`);
  const reason = lacksStream ? ` ${describeWhatIsForgotten(await describeQueue(name, signal))}` : "";
  throw new MissingIdError(`No job has the id "${id}".${reason}`);
}

function describeWhatIsForgotten(queue) {
  if (!queue?.keepFinishedMs) return "The queue keeps no finished jobs, so one that was cancelled, or ended a while ago, is not found.";
  return `The queue keeps a finished job for up to ${formatDuration(queue.keepFinishedMs)}, unless it was purged, discarded or erased.`;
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
