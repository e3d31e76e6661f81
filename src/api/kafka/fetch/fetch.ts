/**
 * Fetch. Reads each partition, and waits at their tails until there are `minBytes`. After a wait it reads only what is new, so the
 * work is proportional to the response. There are no fetch sessions: session id 0 tells the client to send full requests.
 */

import { takeTurn } from "../../../lib/async/work-queue.ts";
import { randomBelow } from "../../../lib/random.ts";
import type { Waiter } from "../../../services/streams/stream-service.ts";
import { checkPartitionCount } from "../data/request-size.ts";
import type { Call, Handlers, KafkaContext } from "../handler.ts";
import { FETCH_WAIT_MS_MAX } from "../limits.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import type { KafkaRequest, RequestBody, ResponseBody } from "../wire/frames.ts";
import { consumerOf } from "./consumer.ts";
import { PartitionFetch, type PreparedPage } from "./partition-fetch.ts";
import { PreparedBatches } from "./prepared-batches.ts";

/** Partitions that are opened at once, and that are read in one turn of the event loop. */
const PARTITIONS_PER_TURN = 128;

export function fetchHandlers(context: KafkaContext): Handlers {
  const prepared = new PreparedBatches<PreparedPage>(context.clock);
  return { Fetch: (request, call) => fetch(context, prepared, request, call) };
}

async function fetch(
  context: KafkaContext,
  prepared: PreparedBatches<PreparedPage>,
  message: KafkaRequest<"Fetch">,
  call: Call,
): Promise<ResponseBody<"Fetch">> {
  const request = message.body;
  // Epoch 0 asks for a new session and -1 for none. Any other continues one.
  if (request.sessionEpoch > 0) return { errorCode: ERROR_CODES.FETCH_SESSION_ID_NOT_FOUND, responses: [] };
  checkPartitionCount(request.topics, (topic) => topic.partitions);
  const consumer = consumerOf(message, call.clientSoftware);
  const topics = request.topics.map(({ topic, partitions }) => ({
    topic,
    partitions: partitions.map((partition) => new PartitionFetch(context, prepared, consumer, topic, partition)),
  }));
  const all = topics.flatMap(({ partitions }) => partitions);
  await gather(context, request, call, all);
  await context.partitions.confirmOwnership()?.catch((error: unknown) => {
    for (const partition of all) partition.fail(error);
  });
  for (const partition of all) partition.prepareNext(call);
  return {
    responses: topics.map(({ topic, partitions }) => ({ topic, partitions: partitions.map((each) => each.response()) })),
  };
}

async function gather(context: KafkaContext, request: RequestBody<"Fetch">, call: Call, all: readonly PartitionFetch[]): Promise<void> {
  const { clock, work, responses } = context;
  const deadlineMs = clock.monotonicMs() + Math.min(request.maxWaitMs, FETCH_WAIT_MS_MAX);
  // With at most a second's worth of its token's limit, a consumer is throttled briefly.
  const bytesMax = Math.min(request.maxBytes, responses.shareBytes, call.grant?.account.lowest("readBytesPerSec") ?? request.maxBytes);
  let sizeBytes = 0;
  let due = bytesMax < request.maxBytes ? inFairOrder(context, all, bytesMax) : all;
  while (due.length > 0) {
    for (let start = 0; start < due.length; start += PARTITIONS_PER_TURN) {
      if (start > 0) await takeTurn(work);
      const group = due.slice(start, start + PARTITIONS_PER_TURN);
      await Promise.all(group.map((partition) => partition.open(call)));
      for (const partition of group) {
        const before = partition.sizeBytes;
        await partition.read(call, bytesMax - sizeBytes, sizeBytes === 0);
        sizeBytes += partition.sizeBytes - before;
      }
    }
    const isFinal = due.some(({ errorCode, isFull }) => errorCode !== null || isFull);
    if (isFinal || sizeBytes >= Math.min(request.minBytes, bytesMax) || call.signal.aborted || clock.monotonicMs() >= deadlineMs) return;
    for (const partition of due) partition.compact();
    due = await waitForChanges(context, all, deadlineMs, call.signal);
  }
}

/**
 * Clients rotate their partitions so that their own limit starves none. They do not know the server's limit, so if that may cut the
 * response short, reading starts at a random partition.
 */
function inFairOrder({ random }: KafkaContext, all: readonly PartitionFetch[], bytesMax: number): readonly PartitionFetch[] {
  if (all.reduce((sum, { request }) => sum + request.partitionMaxBytes, 0) <= bytesMax) return all;
  const start = randomBelow(random, all.length);
  return [...all.slice(start), ...all.slice(0, start)];
}

/** Returns the partitions that have new records, or have moved, closed or been deleted. Returns none once the wait is over. */
async function waitForChanges(
  { clock, streams, work }: KafkaContext,
  all: readonly PartitionFetch[],
  deadlineMs: number,
  signal: AbortSignal,
): Promise<readonly PartitionFetch[]> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const end = () => resolve();
  const changed = new Set<PartitionFetch>();
  const parked: (Waiter & { readonly streamId: number })[] = [];
  const timer = clock.schedule(deadlineMs - clock.monotonicMs(), end);
  signal.addEventListener("abort", end);
  for (const partition of all) {
    const { info, offset } = partition;
    // Kafka has no closed partitions, so one looks idle.
    if (info === null || info.isClosed) continue;
    const wake = () => {
      changed.add(partition);
      end();
    };
    const waiter = { streamId: info.streamId, offset, isUncommitted: partition.consumer.isUncommitted, wake };
    try {
      if (streams.park(info.streamId, waiter)) parked.push(waiter);
      else wake();
    } catch (error) {
      partition.fail(error);
      wake();
    }
  }
  await promise;
  // The acknowledgements of the append go first, and a thousand woken consumers do not delay the next one.
  if (changed.size > 0) await takeTurn(work);
  timer.cancel();
  signal.removeEventListener("abort", end);
  for (const waiter of parked) streams.unpark(waiter.streamId, waiter);
  return all.filter((partition) => changed.has(partition));
}
