/** Finds the queues that read a stream. */
import { isStreamError } from "../../client/core/stream-error.ts";
import { listNames } from "../../client/group/routes.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import type { RemoteStream } from "./remote-stream.ts";

const CONCURRENT_QUEUES_MAX = 8;

export interface ReadingQueue {
  readonly queue: string;
  readonly source: string;
  readonly deadLetters: string;
  readonly trim: boolean;
}

export async function queuesOf(stream: RemoteStream): Promise<ReadingQueue[]> {
  return (await allQueues(stream)).filter(({ source }) => source === stream.name);
}

/** Returns the queues that read the stream, or if there are none, those whose dead letters it holds. */
export async function queuesWithJobsIn(stream: RemoteStream): Promise<ReadingQueue[]> {
  const queues = await allQueues(stream);
  const readers = queues.filter(({ source }) => source === stream.name);
  return readers.length > 0 ? readers : queues.filter(({ deadLetters }) => deadLetters === stream.name);
}

export function queuePath(queue: string): string {
  return `/_sys/queues/${encodeURIComponent(queue)}`;
}

async function allQueues(stream: RemoteStream): Promise<ReadingQueue[]> {
  const names = await Array.fromAsync(listNames(stream.transport, "/_sys/queues", {}));
  const queues = await mapConcurrently(names, CONCURRENT_QUEUES_MAX, (name) =>
    stream.get<ReadingQueue>(queuePath(name)).then(
      (queue) => [queue],
      (error: unknown) => (isStreamError(error, "not_found") ? [] : Promise.reject(error)),
    ),
  );
  return queues.flat();
}
