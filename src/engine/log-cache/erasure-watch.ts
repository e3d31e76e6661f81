/** Tells the log cache when an erasure has replaced records that it may still hold. */
import { type EventSource, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { LogCache } from "./log-cache.ts";

export function watchErasures(metadata: EventSource, cache: LogCache): void {
  const deletedSourceOf = ({ fork }: StreamEntry): StreamEntry | null => {
    const source = fork === null ? null : metadata.view.streamById(fork.sourceId);
    return source?.isDeleted ? source : null;
  };
  onOwnershipEvent(metadata, (event) => {
    if (event.type !== "stream_changed") return;
    const generation = event.after?.erased?.generation ?? null;
    if (generation === null || generation === event.before?.erased?.generation) return;
    // A deleted stream has no events of its own, but its forks still read it.
    for (let entry = event.after; entry !== null; entry = deletedSourceOf(entry)) {
      cache.noteErased(entry.streamId, entry.erased?.endOffset ?? 0);
    }
  });
}
