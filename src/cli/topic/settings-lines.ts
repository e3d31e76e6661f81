/** A topic's settings as `pico topic describe` and `pico topic set` print them. */
import type { FilesSettings } from "../../client/core/files.ts";
import type { TopicSettings } from "../../client/topic/settings.ts";
import { formatDuration, formatSize } from "../framework/quantities.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { describeRetention, describeShape } from "../output/stream-lines.ts";

/** Uses the names and values of the flags that change the settings. */
export function settingsLines(name: string, settings: TopicSettings): readonly string[] {
  const first = `name=${name} ${describeShape(settings)} ${describeRetention(settings)}`;
  if (settings.kind !== "elastic") return [first, ...filesLines(settings)];
  const show = (value: number | null, format: (value: number) => string) => (value === null ? "default" : format(value));
  const policy = [
    `split-records=${show(settings.splitRecordsPerSec, String)}`,
    `split-bytes=${show(settings.splitBytesPerSec, formatSize)}`,
    `split-after=${show(settings.splitAfterMs, formatDuration)}`,
    `merge-after=${show(settings.mergeAfterMs, formatDuration)}`,
  ];
  return [first, policy.join(" "), ...filesLines(settings)];
}

/** The location and the error have their own lines, because they may contain spaces. */
function filesLines({ files, filesIntervalMs = 0, filesStatus }: FilesSettings): readonly string[] {
  if (filesStatus === undefined) return [];
  const { location, fileCount, lagRecords, error } = filesStatus;
  return [
    `files=${files} files-interval=${formatDuration(filesIntervalMs)} files-written=${fileCount} files-lag=${lagRecords ?? "-"}`,
    `files-location=${toPlainLine(location)}`,
    ...(error === null ? [] : [`files-error=${toPlainLine(error)}`]),
  ];
}

/** Has the bounds and the policy only for an elastic topic. */
export function settingsJson(name: string, settings: TopicSettings): Readonly<Record<string, unknown>> {
  const { kind, contentType, partitions, retentionMs, retentionBytes, files, filesIntervalMs, filesStatus, ...elastic } = settings;
  return {
    name,
    contentType,
    partitions,
    retentionMs,
    retentionBytes,
    ...(kind === "elastic" ? elastic : {}),
    ...(files === undefined ? {} : { files, filesIntervalMs, filesStatus }),
  };
}
