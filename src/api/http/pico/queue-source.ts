/** What a queue's sender adds to an append. It names the queue, because it remembers a source, which the queue may have lost. */
import type { NewRecord } from "../../../engine/records/record.ts";
import type { ProducerStamp } from "../../../engine/records/tail-state.ts";
import { addressChildren, isChild } from "../../../services/queues/definitions/addressee.ts";
import type { TopicAppendRequest } from "../../../services/topics/topic-service.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { U64_MAX } from "../../../wire/integers.ts";
import { EXPECTED_PARTITIONS_PARAMETER, QUEUE_PARAMETER, RETRY_AGE_PARAMETER } from "../../../wire/jobs.ts";
import { GUESSED_PARAMETER, parsePartitionCount } from "../../../wire/topic-headers.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";
import { readProducer, readU64 } from "../server/header-values.ts";
import type { PicoContext } from "./context.ts";

/** The producer ids that the clients and `pico queue send` pick at random. A sender is recognized by these. */
const SHARED_PRODUCER_ID = /^(?:queue-sender-\d{1,4}|pico-append-\d{1,4}-keyed)$/;
/** Saves each send a second parse of its query. */
const NAMES_QUEUE = new RegExp(`(?:^|&)${QUEUE_PARAMETER}=`);

/** Returns null if the request names no queue. Otherwise rejects with `not_found` unless `name` is that queue's source. */
export function checkQueueSource({ queues }: PicoContext, exchange: Exchange, name: string): Promise<void> | null {
  const queue = namedQueueOf(exchange);
  return queue === null ? null : queues.authorizedBy(exchange.grant).requireSource(queue, name);
}

/** Returns the stored name of the queue that an append names, or null. */
function namedQueueOf(exchange: Exchange): string | null {
  const queue = exchange.method === "POST" ? queryOf(exchange).get(QUEUE_PARAMETER) : undefined;
  return queue === undefined ? null : (exchange.grant?.resolve(queue) ?? queue);
}

/** Makes the child jobs among an append's records run only in the queue that it names. */
export function addressToNamedQueue<Sent extends NewRecord>(exchange: Exchange, source: string, records: readonly Sent[]): readonly Sent[] {
  const queue = exchange.rawQuery !== "" && records.some(isChild) ? namedQueueOf(exchange) : null;
  return queue === null ? records : addressChildren({ source, queue }, records);
}

/** Reads the producer headers. The stamp is marked as a sender's if the append names a queue and has one of the shared ids. */
export function readStamp({ headers, rawQuery }: Exchange): ProducerStamp | null {
  const stamp = readProducer(headers, PICO_HEADERS, U64_MAX);
  if (stamp === null || rawQuery === "") return stamp;
  const { producerId, producerEpoch, seq } = stamp;
  const isSender = NAMES_QUEUE.test(rawQuery) && SHARED_PRODUCER_ID.test(producerId);
  return isSender ? { producerId, producerEpoch, seq, isSender } : stamp;
}

export function readExpectation(exchange: Exchange): Pick<TopicAppendRequest, "expectedPartitions" | "isCountGuessed" | "retryAgeMs"> {
  const query = queryOf(exchange);
  const count = query.get(EXPECTED_PARTITIONS_PARAMETER);
  const ageMs = readU64("parameter", RETRY_AGE_PARAMETER, query.get(RETRY_AGE_PARAMETER));
  return {
    expectedPartitions: count === undefined ? undefined : parsePartitionCount("parameter", EXPECTED_PARTITIONS_PARAMETER, count),
    isCountGuessed: isFlagSet(query.get(GUESSED_PARAMETER)),
    retryAgeMs: ageMs === null ? undefined : Number(ageMs),
  };
}
