/**
 * Tells a retention that someone has given a stream from the one that its queue has set for SQS's `MessageRetentionPeriod`. The first asks
 * for records to be kept. The second only limits how long a message may wait.
 */
import { retentionInForce } from "../../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { type QueueSettings, SQS_LABEL_PREFIX } from "../../../wire/queue-settings.ts";

/** An option of the source: the retention that its queue has last set, or 0 if it has set none. It is changed together with the retention. */
export const QUEUE_RETENTION_OPTION = "queueRetentionMs";

/** Returns the retention that the queue has last given its source, or 0. Up to 0.11.0, only the queue's attribute recorded that. */
export function queueRetentionMsOf(source: StreamEntry, { labels }: QueueSettings): number {
  const stored = source.settings.options?.[QUEUE_RETENTION_OPTION];
  if (typeof stored === "number") return stored;
  const seconds = labels[`${SQS_LABEL_PREFIX}MessageRetentionPeriod`] ?? labels[`${SQS_LABEL_PREFIX}NativeRetentionPeriod`];
  return 1000 * (Number(seconds) || 0);
}

/** Whether the stream has a retention in force, other than an age limit of `queueRetentionMs`. */
export function hasGivenRetention({ settings }: StreamEntry, queueRetentionMs: number): boolean {
  const retention = retentionInForce(settings);
  return retention !== undefined && (retention.bytes !== null || retention.ms !== queueRetentionMs);
}
