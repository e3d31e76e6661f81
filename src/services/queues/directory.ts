/**
 * What any node knows about the queues from its view. The content type of a queue's hidden stream names the queue's source. So a token
 * can be checked, and the queues that share a source can be found, without loading any of them.
 */
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";

const TYPE_PREFIX = "application/json; source=";

export function queueStreamType(source: string): string {
  return TYPE_PREFIX + source;
}

export function sourceOfQueue({ settings }: StreamEntry): string {
  return settings.contentType.slice(TYPE_PREFIX.length);
}

/** Such a queue must run even if no client uses it. */
export function hasSchedules(entry: StreamEntry | null): boolean {
  return entry?.settings.options?.hasSchedules === true;
}

/** Returns the hidden streams of the queues that have this source. */
export function queuesOf(view: View, source: string): readonly StreamEntry[] {
  return view.hiddenStreamsOfType(queueStreamType(source));
}
