/** Looks at a stream's entry in the same way whether it is a plain stream or a segment of a topic. */
import { topicOf } from "./apply/topic.ts";
import type { StreamEntry } from "./state/entries.ts";
import { originalName } from "./state/final-export.ts";
import type { View } from "./state/view.ts";
import { isSegment } from "./tables/topic-table.ts";

/** Returns null if the stream or its topic is deleted. */
export function liveEntry(view: View, streamId: number): StreamEntry | null {
  const entry = view.streamById(streamId);
  if (entry === null || entry.isDeleted) return null;
  return isSegment(entry) && topicOf(view, entry).status === "deleting" ? null : entry;
}

/** The name that clients use: the stream's own, or its topic's. */
export function sourceName(view: View, entry: StreamEntry): string {
  const { name } = isSegment(entry) ? topicOf(view, entry) : entry;
  return originalName(name);
}
