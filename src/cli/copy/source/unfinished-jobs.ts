/** Asks the queues of a backup which records of a stream they still held. Their streams also keep finished jobs until the next trim. */
import { withQuery } from "../../../client/core/stream/stream-path.ts";
import { assert } from "../../../lib/assert.ts";
import { type JobOrigin, type ListedState, parseRef } from "../../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS, QUEUE_RECEIVE_MAX } from "../../../wire/queue-settings.ts";
import { queuePath, type ReadingQueue } from "../remote/queues.ts";
import type { JsonRecord } from "../remote/remote-partition.ts";
import type { RemoteStream } from "../remote/remote-stream.ts";
import type { OriginalPartition } from "./original.ts";

/** Time goes on in an opened backup. A job moves only to a later state in this order, so it cannot slip between two lists. */
const UNFINISHED_STATES = ["leased", "delayed", "ready"] as const;

export interface UnfinishedJobs {
  includes(partition: OriginalPartition, record: JsonRecord): boolean;
  /** The time at which each job was sent, by its partition and its offset. Empty for a stream of dead letters. */
  readonly sentAtMs: ReadonlyMap<number, ReadonlyMap<number, number>>;
}

interface JobPage {
  readonly messages: readonly { readonly ref: string; readonly deadAt?: number }[];
  readonly next?: string;
}

/** `queues` is the result of `queuesWithJobsIn`. Returns null if the stream is a log in its own right, which no queue trims. */
export async function findUnfinishedJobs(
  stream: RemoteStream,
  queues: readonly ReadingQueue[],
  targetName: string,
): Promise<UnfinishedJobs | null> {
  const readers = queues.filter(({ source }) => source === stream.name);
  const owners = queues.filter(({ source }) => source !== stream.name);
  const goesToOwner = owners.some(({ source }) => source === targetName);
  if (goesToOwner || !readers.some(({ trim }) => trim)) return owners.length > 0 ? findLetters(stream, owners) : null;
  const sentAtMs = new Map<number, Map<number, number>>();
  for (const { queue } of readers) {
    for (const state of UNFINISHED_STATES) {
      for await (const { segmentId, offset, timestampMs } of listJobs(stream, queue, state)) {
        sentAtMs.set(segmentId, (sentAtMs.get(segmentId) ?? new Map<number, number>()).set(offset, timestampMs));
      }
    }
  }
  return { sentAtMs, includes: ({ id }, { seq }) => sentAtMs.get(id)?.has(seq) === true };
}

/**
 * Includes the letters of dead jobs, and those of redriven jobs that have not finished, because they may be their only records. A job that
 * has died twice has two letters, which differ in their times. A record that is not a letter of these queues is included too.
 */
async function findLetters(stream: RemoteStream, queues: readonly ReadingQueue[]): Promise<UnfinishedJobs> {
  const heldByQueue = new Map<string, Set<string>>();
  for (const { queue } of queues) {
    const held = new Set<string>();
    for (const state of [...UNFINISHED_STATES, "dead"] as const) {
      for await (const job of listJobs(stream, queue, state)) held.add(`${job.segmentId} ${job.offset} ${job.deadAtMs ?? "alive"}`);
    }
    heldByQueue.set(queue, held);
  }
  const includes: UnfinishedJobs["includes"] = (_partition, { headers = [], timestamp }) => {
    const textOf = (wanted: string) => headers.findLast(({ name }) => name === wanted)?.value;
    const held = heldByQueue.get(textOf(DEAD_LETTER_HEADERS.queue) ?? "");
    const job = `${textOf(DEAD_LETTER_HEADERS.segment) ?? 0} ${textOf(DEAD_LETTER_HEADERS.seq)}`;
    return held === undefined || held.has(`${job} ${timestamp}`) || held.has(`${job} alive`);
  };
  return { sentAtMs: new Map(), includes };
}

export async function* listJobs(
  stream: RemoteStream,
  queue: string,
  state: ListedState,
): AsyncGenerator<JobOrigin & { readonly deadAtMs: number | undefined }> {
  let cursor: string | undefined;
  do {
    const page = await stream.get<JobPage>(withQuery(`${queuePath(queue)}/messages`, { state, limit: QUEUE_RECEIVE_MAX, cursor }));
    for (const { ref, deadAt } of page.messages) {
      const origin = parseRef(ref);
      assert(origin !== null, "a listed job has a valid reference");
      yield { ...origin, deadAtMs: deadAt };
    }
    cursor = page.next;
  } while (cursor !== undefined);
}
