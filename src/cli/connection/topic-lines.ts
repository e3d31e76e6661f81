/** Appends lines to a topic through the keyed producer. */

import { PRODUCER_BATCH_BYTES } from "../../client/core/limits.ts";
import { isJsonType } from "../../client/durable-streams/page.ts";
import type { PicoTopic } from "../../client/pico/topic.ts";
import type { TopicAppendResult } from "../../client/topic/append.ts";
import { unlessDenied } from "./credential.ts";
import type { AckedLines, LineOptions, LineProducer, LineTarget } from "./stream-client.ts";
import { toRecordInput } from "./to-record-input.ts";

/** The most requests in flight, and so the most producer ids that one run uses. */
export const CLI_TOPIC_LANES = 8;
/**
 * The input runs at most two windows of this many lines ahead of the oldest line that is not durable. If one segment is down, that
 * bounds the lines that a resumed run appends again.
 */
const WINDOW_LINES = 25_000;

export async function openTopicLines(topic: PicoTopic, options: LineOptions): Promise<LineTarget> {
  const { signal, headers } = options;
  const contentType = (await unlessDenied(topic.head({ signal })))?.contentType ?? options.contentType ?? "";
  const records = topic.producer({
    id: options.topicProducerId,
    isShared: true,
    lanesMax: CLI_TOPIC_LANES,
    // The command stops at a future time anyway, and only the server knows the limit.
    eventTimeAheadMsMax: Number.POSITIVE_INFINITY,
    batchRecordsMax: options.batchRecordsMax,
    signal,
    onBatch: (result, count) => {
      for (const acked of toAcks(result, count)) options.onAck(acked);
    },
  });
  let lineCount = 0;
  let previousWindow: Promise<unknown> = Promise.resolve();
  const producer: LineProducer = {
    async write(body, key, eventTime) {
      lineCount += 1;
      if (lineCount % WINDOW_LINES === 0) {
        await previousWindow;
        // The write below reports a failure.
        previousWindow = records.flush().catch(() => undefined);
      }
      // A line that may be too large is sent while nothing else is pending, so that a rejection identifies it.
      const isLarge = body.length > PRODUCER_BATCH_BYTES;
      const record = toRecordInput(body, key, headers, eventTime);
      const written = isLarge ? writeAlone(record) : records.write(record);
      // After a failure, `flush` rejects once the requests in flight have ended. Only then is it known what is durable.
      await written.catch((error: unknown) => records.flush().then(() => Promise.reject(error)));
    },
    flush: () => records.flush(),
    close: () => records.close(),
    durableCount: () => records.durableCount,
  };
  async function writeAlone(record: Parameters<typeof records.append>[0]): Promise<void> {
    await records.flush();
    await records.append(record);
  }
  return { producer, isJson: isJsonType(contentType) };
}

/** Returns one ack for each part that was written, and one for all records that an earlier attempt had stored. */
export function toAcks({ parts }: TopicAppendResult, count: number): readonly AckedLines[] {
  const written = parts.flatMap(({ segment, start, next }) =>
    start === null ? [] : [{ segment, start, next: String(next), count: next - start }],
  );
  const duplicateCount = written.reduce((left, part) => left - part.count, count);
  return duplicateCount > 0 ? [...written, { segment: null, start: null, next: null, count: duplicateCount }] : written;
}
