/** Finds the queues that read a stream. */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import { listNames } from "../../../client/group/routes.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { QueueSettings } from "../../../wire/queue-settings.ts";
import type { RemoteStream } from "./remote-stream.ts";

const CONCURRENT_QUEUES_MAX = 8;

export interface ReadingQueue extends QueueSettings {
  readonly queue: string;
}

export async function queuesOf(stream: RemoteStream): Promise<ReadingQueue[]> {
  return (await allQueues(stream)).filter(({ source }) => source === stream.name);
}

/** Returns the queues that read the stream, and those whose dead letters it holds, unless the letters only go back to their readers. */
export async function queuesWithJobsIn(stream: RemoteStream, targetName: string): Promise<ReadingQueue[]> {
  const queues = await allQueues(stream);
  const readers = queues.filter(({ source }) => source === stream.name);
  if (readers.length > 0 && targetName === stream.name) return readers;
  return [...readers, ...queues.filter(({ deadLetters }) => deadLetters === stream.name)];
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
