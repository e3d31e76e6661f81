/** The requests of a call to its children's queue. */
import type { NewRecord } from "../../../engine/records/record.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { type JobEnd, parseRef, TRIMMED_ORIGIN } from "../../../wire/jobs.ts";
import { PRODUCER_BATCH_BYTES, PRODUCER_BATCH_RECORDS } from "../../core/limits.ts";
import { isStreamError } from "../../core/stream-error.ts";
import { errorWithoutStack } from "../core/error-text.ts";
import type { ChildLink } from "./child-link.ts";

const SENDS_PER_CHILD_MAX = 3;
const CONCURRENT_LOOKUPS_MAX = 16;

export interface SentChildren {
  /** The references of the children before the first that was not sent. */
  readonly refs: readonly string[];
  /** Those of later children, which were sent together with one that failed. */
  readonly laterRefs: readonly string[];
  readonly failure: { readonly reason: unknown } | null;
}

/**
 * Sends the children that follow `earlierRefs`, about one request's worth at a time, until one fails or `isWanted` returns false. A send in
 * flight is never aborted, because a child whose reference is unknown cannot be cancelled. It never rejects.
 */
export async function sendChildren(
  link: ChildLink,
  records: readonly NewRecord[],
  earlierRefs: readonly string[] | undefined,
  isWanted: () => boolean,
): Promise<SentChildren> {
  const refs = [...(earlierRefs ?? [])];
  const laterRefs: string[] = [];
  let failure: SentChildren["failure"] = null;
  while (refs.length < records.length && failure === null && isWanted()) {
    // The child at which an earlier delivery stopped goes alone. If it fails again, there is nothing new to store, and the attempt counts.
    const countMax = refs.length === earlierRefs?.length ? 1 : PRODUCER_BATCH_RECORDS;
    const batch = withinBatchBytes(records.slice(refs.length, refs.length + countMax));
    for (const outcome of await Promise.allSettled(batch.map((record) => sendChild(link, record)))) {
      if (outcome.status === "rejected") failure ??= outcome;
      else if (failure === null) refs.push(outcome.value);
      else laterRefs.push(outcome.value);
    }
  }
  return { refs, laterRefs, failure };
}

/** Returns at least the first record. */
function withinBatchBytes(records: readonly NewRecord[]): readonly NewRecord[] {
  let sizeBytes = 0;
  for (const [index, { body }] of records.entries()) {
    sizeBytes += body?.length ?? 0;
    if (index > 0 && sizeBytes > PRODUCER_BATCH_BYTES) return records.slice(0, index);
  }
  return records;
}

/** After a lost response, a send may return a stand-in reference. The child is then sent again, since a duplicate's reference leads to it. */
async function sendChild(link: ChildLink, record: NewRecord): Promise<string> {
  for (let count = 0; count < SENDS_PER_CHILD_MAX; count++) {
    const ref = await link.send(record);
    if ((parseRef(ref)?.timestampMs ?? 0) > TRIMMED_ORIGIN.timestampMs) return ref;
  }
  throw errorWithoutStack(`a child was sent to ${link.routes.queue} ${SENDS_PER_CHILD_MAX} times, but its reference never arrived`);
}

/**
 * Returns those of these dead children that are open again or have succeeded. It reads their outputs, as the server does, so that the two
 * agree. `beforeEach` may throw to end the search.
 */
export async function findRedriven({ routes }: ChildLink, refs: readonly string[], beforeEach: () => void): Promise<string[]> {
  const isRedriven = await mapConcurrently(refs, CONCURRENT_LOOKUPS_MAX, async (ref) => {
    beforeEach();
    try {
      const { end } = await routes.repeat("GET", `/messages/${ref}/output?waitMs=0`, undefined);
      return end === undefined || (end as JobEnd).type === "result";
    } catch (error) {
      // The queue has been deleted, or no longer knows the job.
      if (isStreamError(error, "not_found") || isStreamError(error, "bad_request")) return false;
      throw error;
    }
  });
  return refs.filter((_, index) => isRedriven[index]);
}
