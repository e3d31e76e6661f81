/** A topic's settings as `pico topic describe` and `pico topic set` print them. */
import type { TopicSettings } from "../../client/topic/settings.ts";
import { formatDuration, formatSize } from "../framework/quantities.ts";
import { describeRetention, describeShape } from "../output/stream-lines.ts";

/** Uses the names and values of the flags that change the settings. */
export function settingsLines(name: string, settings: TopicSettings): readonly string[] {
  const first = `name=${name} ${describeShape(settings)} ${describeRetention(settings)}`;
  if (settings.kind !== "elastic") return [first];
  const show = (value: number | null, format: (value: number) => string) => (value === null ? "default" : format(value));
  const policy = [
    `split-records=${show(settings.splitRecordsPerSec, String)}`,
    `split-bytes=${show(settings.splitBytesPerSec, formatSize)}`,
    `split-after=${show(settings.splitAfterMs, formatDuration)}`,
    `merge-after=${show(settings.mergeAfterMs, formatDuration)}`,
  ];
  return [first, policy.join(" ")];
}

/** Has the bounds and the policy only for an elastic topic. */
export function settingsJson(name: string, settings: TopicSettings): Readonly<Record<string, unknown>> {
  const { kind, partitions, retentionMs, retentionBytes, ...elastic } = settings;
  return { name, partitions, retentionMs, retentionBytes, ...(kind === "elastic" ? elastic : {}) };
}
