/**
 * Tells a retention that someone has given a stream from the one that its queue has set for SQS's `MessageRetentionPeriod`. The first asks
 * for records to be kept. The second only limits how long a message may wait.
 */
import { changeRetention, type RetentionChange, retentionOf, sameRetention } from "../../../metadata/commands/retention.ts";
import { type OptionsChange, retentionInForce } from "../../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { type QueueSettings, SQS_LABEL_PREFIX } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { deadLetterSenders, queuesOf } from "./directory.ts";

/** An option of the source: the retention that its queue has last set, or 0 if it has set none. It is changed together with the retention. */
export const QUEUE_RETENTION_OPTION = "queueRetentionMs";

/** Returns the retention that the queue has last given its source, or 0. Up to 0.11.0, only the queue's attribute recorded that. */
export function queueRetentionMsOf(source: StreamEntry, { labels }: QueueSettings): number {
  const stored = source.settings.options?.[QUEUE_RETENTION_OPTION];
  if (typeof stored === "number") return stored;
  const seconds = labels[`${SQS_LABEL_PREFIX}MessageRetentionPeriod`] ?? labels[`${SQS_LABEL_PREFIX}NativeRetentionPeriod`];
  return 1000 * (Number(seconds) || 0);
}

/** An option of a queue's source or dead letters: someone has set its retention. Without it, "no limit" would look like the default. */
const GIVEN_RETENTION_OPTION = "hasGivenRetention";

/** Whether someone has set the stream's retention, or it has one in force other than an age limit of `queueRetentionMs`. */
export function hasGivenRetention({ settings }: StreamEntry, queueRetentionMs: number): boolean {
  if (settings.options?.[GIVEN_RETENTION_OPTION] === true) return true;
  const retention = retentionInForce(settings);
  return retention !== undefined && !sameRetention(retention, retentionOf(queueRetentionMs, null));
}

/**
 * Returns the options to store with a user's change of a retention. A change counts if it alters a limit, or if the request states an age
 * limit, which may be "none". Kafka's tools also reset the limits that they do not know of, and that states nothing.
 */
export function givenRetentionOptions(view: View, name: string, change: RetentionChange, statesAge: boolean): OptionsChange {
  const [stream] = streamsOf(view, name);
  if (stream === undefined || queuesOf(view, name).length + deadLetterSenders(stream).length === 0) return {};
  const current = stream.settings.retention;
  return statesAge || !sameRetention(current, changeRetention(current, change)) ? { [GIVEN_RETENTION_OPTION]: true } : {};
}
