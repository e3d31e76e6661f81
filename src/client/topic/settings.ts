/** A topic's kind, size, retention and policy. */

import { byName } from "../../wire/setting.ts";
import { typedSettingsIn } from "../../wire/stream-setting-types.ts";
import type { SectionValues } from "../../wire/stream-settings.ts";
import type { FilesChanges, FilesSettings } from "../core/stream/files.ts";
import type { ContentTypeSetting, Retention } from "../core/stream/stream-handle.ts";
import type { StreamOptions, StreamOptionsChanges } from "../core/stream/stream-options.ts";
import { readFilesSettings, readSetting, type SettingsDocument } from "../http/setting-fields.ts";
import { readCommonSettings } from "../http/stream-settings.ts";

/** A plain stream counts as a topic with one partition. */
export type TopicKind = "elastic" | "partitioned" | "stream";

/** A topic's kind, and its number of partitions or the bounds on its segments. */
export interface TopicShape {
  readonly kind: TopicKind;
  /** 1 for a plain stream, and null for an elastic topic. */
  readonly partitions: number | null;
  /** The fewest active segments that the topic may have. Null unless the topic is elastic. */
  readonly minSegments: number | null;
  /** The most active segments that the topic may have. Null unless the topic is elastic. */
  readonly maxSegments: number | null;
}

/** When an elastic topic splits and merges. Every member is null for other kinds. */
export interface TopicPolicy {
  /** A segment splits if it takes more records per second than this for `splitAfterMs`. 10,000 by default. */
  readonly splitRecordsPerSec: number | null;
  /** A segment also splits if it takes more bytes per second than this for `splitAfterMs`. 10 MiB by default. */
  readonly splitBytesPerSec: number | null;
  /** How long the load must stay above either rate before a split. 10 seconds by default. */
  readonly splitAfterMs: number | null;
  /** Two neighbours merge if their load stays low for this long. 5 minutes by default. */
  readonly mergeAfterMs: number | null;
}

/** The size limit of retention applies to each segment. */
export interface TopicSettings extends TopicShape, ContentTypeSetting, Retention, StreamOptions, TopicPolicy, FilesSettings {}

/** An absent member keeps its value. Null removes a retention limit, and resets a member of the policy to its default. */
export interface TopicSettingsChanges
  extends Partial<ContentTypeSetting>,
    Partial<Retention>,
    StreamOptionsChanges,
    Partial<TopicPolicy>,
    FilesChanges {
  /** Grows a partitioned topic or a plain stream. This remaps keys, so a key's later records may be in another partition. */
  readonly partitions?: number;
  /** The fewest active segments of an elastic topic, 1 to 256. The topic splits until it has this many. */
  readonly minSegments?: number;
  /** The most active segments of an elastic topic, 1 to 256. The topic merges until it has no more than this. */
  readonly maxSegments?: number;
}

/** `partitions` is null for an elastic topic. */
export function shapeOf(partitions: number | null, minSegments: number | null, maxSegments: number | null): TopicShape {
  const kind = partitions === null ? "elastic" : partitions === 1 ? "stream" : "partitioned";
  return { kind, partitions, minSegments, maxSegments };
}

export function toTopicSettings(document: SettingsDocument): TopicSettings {
  const scaling = byName(typedSettingsIn("scaling"), (setting) => readSetting(document, setting)) as SectionValues<"scaling">;
  const partitions = typeof document.partitions === "number" ? document.partitions : null;
  return {
    ...shapeOf(partitions, scaling.minSegments, scaling.maxSegments),
    ...readCommonSettings(document),
    ...scaling,
    ...readFilesSettings(document),
  };
}
