/**
 * Tells a retention that someone has given a stream from the one that its queue has set for SQS's `MessageRetentionPeriod`. The first asks
 * for records to be kept. The second only limits how long a message may wait.
 *
 * Turning on a stream's compaction or protection asks for its records to be kept too, and so counts as giving it a retention. Protecting a
 * queue does not, although it sets the same option of the source (`service/queue-protection.ts`).
 */
import { changeRetention, retentionOf, sameRetention } from "../../../metadata/commands/retention.ts";
import { isCompacted, isProtected, type OptionsChange, retentionInForce } from "../../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { type QueueSettings, SQS_LABEL_PREFIX } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { SettingsUpdate } from "../../streams/protection.ts";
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

/**
 * An option of a queue's source or dead letters: someone has given it a retention. Without it, "no limit" would look like the default, and
 * a protected stream like a protected queue. It is never removed, so that lifting a protection for a moment loses no records.
 */
const GIVEN_RETENTION_OPTION = "hasGivenRetention";

/** Whether someone has given the stream a retention, it is compacted, or it has a limit other than an age of `queueRetentionMs`. */
export function hasGivenRetention({ settings }: StreamEntry, queueRetentionMs: number): boolean {
  if (settings.options?.[GIVEN_RETENTION_OPTION] === true || isCompacted(settings)) return true;
  const retention = retentionInForce(settings);
  return retention !== undefined && !sameRetention(retention, retentionOf(queueRetentionMs, null));
}

/**
 * Returns the options to store with a user's change of a stream's settings. A change counts if it alters a limit, turns on compaction or
 * protection, or if the request states an age limit, which may be "none". Kafka's tools also reset the limits that they do not know of, and
 * repeat the settings that they have read, and that states nothing.
 */
export function givenRetentionOptions(view: View, name: string, change: SettingsUpdate, statesAge: boolean): OptionsChange {
  const [stream] = streamsOf(view, name);
  if (stream === undefined || queuesOf(view, name).length + deadLetterSenders(stream).length === 0) return {};
  const { settings } = stream;
  const altersLimit = !sameRetention(settings.retention, changeRetention(settings.retention, change.retention));
  const startsCompaction = change.options?.compact === true && !isCompacted(settings);
  const startsProtection = change.options?.protected === true && !isProtected(settings);
  return statesAge || altersLimit || startsCompaction || startsProtection ? { [GIVEN_RETENTION_OPTION]: true } : {};
}
