/** Remembers for the tab which finished jobs a bulk resend has sent, so that one that is begun again sends none twice. */
import { openStoredDrafts } from "../../auth/stored-drafts.js";

/** Several times what one search can list, and less than half of what session storage holds. */
export const REMEMBERED_JOBS_MAX = 50_000;
const SENT = true;

/** `SENT`, or the new id of a job whose send has had no response. The oldest come first. */
const sends = openStoredDrafts("pico-resent-jobs");

const keyOf = ({ ref, position, endedAt }) => ref ?? `${position} ${endedAt}`;

export function wasResent(job) {
  return sends.get(keyOf(job)) === SENT;
}

/**
 * Calls `send` with an id, and returns its result, or null if the job has been resent. A send that has failed may still be stored, so its
 * repeat gets the same id, and not `newId`.
 */
export async function sendOnce(job, newId, send) {
  const key = keyOf(job);
  if (wasResent(job)) return null;
  const isRepeat = sends.has(key);
  if (!isRepeat) sends.set(key, newId);
  if (sends.size > REMEMBERED_JOBS_MAX) sends.delete(sends.keys().next().value);
  const result = await send(sends.get(key));
  // A repeat may have found its own job. Otherwise nothing was sent, and the user may try again once the id is free.
  if (result.isIdTaken && !isRepeat) sends.delete(key);
  // The user may have logged out meanwhile.
  else if (sends.has(key)) sends.set(key, SENT);
  return result;
}
