/**
 * Appends lines with a token that may neither read nor inspect the stream. It may be a topic, whose layout is then unknown, so the
 * server routes each batch by key, and one request is in flight at a time.
 */
import { readOutcome } from "../../client/core/errors/stream-error.ts";
import type { Transport } from "../../client/http/transport.ts";
import { type PicoRecordInput, toNewRecord } from "../../client/pico/record-input.ts";
import { generateEpoch } from "../../client/producer/epochs.ts";
import { Producer, type ProducerLink } from "../../client/producer/producer.ts";
import type { SourceAppender } from "../../client/queue/sending/source-appender.ts";
import { appendHeaders, readTopicAppend, type TopicAppendResult } from "../../client/topic/append.ts";
import { encodePicoNewRecord, joinPicoBinaryAppend } from "../../wire/pico-binary-batch.ts";
import type { LineOptions, LineProducer } from "./stream-client.ts";
import { toRecordInput } from "./to-record-input.ts";
import { toAcks } from "./topic-lines.ts";

type Result = TopicAppendResult & { readonly producerSeq: null };

/** Makes one attempt to append a batch. */
type BatchAppender = Pick<SourceAppender, "attempt">;

export function appenderOfPath(transport: Transport, path: string): BatchAppender {
  return {
    attempt: (stamp, body, signal) =>
      transport.attempt({ method: "POST", path, headers: appendHeaders(stamp, null), body, isRepeatable: true, signal }),
  };
}

export function openWriteOnlyLines(
  transport: Transport,
  appender: BatchAppender,
  options: LineOptions,
  queueBytesMax: number,
): LineProducer {
  const link: ProducerLink<PicoRecordInput, Result, null> = {
    encode: (input) => encodePicoNewRecord(toNewRecord(input)),
    async send(bodies, stamp, _, signal) {
      const response = await appender.attempt(stamp, joinPicoBinaryAppend(bodies), signal);
      return { ...readOutcome(() => readTopicAppend(response)), producerSeq: null };
    },
    ack: () => null,
  };
  const records = new Producer(transport, link, {
    id: `${options.producerId}-keyed`,
    isShared: true,
    // A batch that only some segments fence cannot be resent. Without the jitter of a shared id, a later run has the higher epoch.
    epoch: generateEpoch(transport.seams, false),
    batchRecordsMax: options.batchRecordsMax,
    queueBytesMax,
    signal: options.signal,
    onBatch: (result, count) => {
      for (const { segment = null, ...acked } of toAcks(result, count))
        options.onAck(result.version === null ? acked : { segment, ...acked });
    },
  });
  return {
    write: (body, key, eventTime) => records.write(toRecordInput(body, key, options.headers, eventTime)),
    flush: () => records.flush(),
    close: () => records.close(),
  };
}
