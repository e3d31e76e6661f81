/** Lists streams and topics by name, from the view. Works on any node. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { isJobOutput } from "../../../metadata/state/job-outputs.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { sortKeyOf } from "../../../metadata/tables/name-index.ts";
import type { OwnershipGate } from "../ownership-gate.ts";
import type { SessionTable } from "../sessions/session-table.ts";
import type { ListItem, ListRequest, ListResult } from "../stream-service.ts";

export type NamedEntry = StreamEntry | TopicEntry;

export interface StreamListerDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly table: SessionTable;
  readonly gate: OwnershipGate;
  readonly isExpired: (entry: StreamEntry) => boolean;
}

export class StreamLister {
  constructor(private readonly deps: StreamListerDeps) {}

  list(request: ListRequest): MaybePromise<ListResult> {
    const refreshed = request.isContinuation === true ? null : refreshView(this.deps.metadata);
    return refreshed === null ? this.#list(request) : refreshed.then(() => this.#list(request));
  }

  /** Adds the next streams to `items`. Yields to the event loop while it skips streams, as there can be any number of them. */
  #list(request: ListRequest, items: ListItem[] = []): MaybePromise<ListResult> {
    const slices = new TimeSlicer(this.deps.clock);
    for (let after = request.after; ; ) {
      const entries = entriesByName(this.deps.metadata.view, request.prefix, after, request.limit + 1);
      for (const entry of entries) {
        if ("streamId" in entry && this.#isSkipped(entry, request)) {
          const pause = slices.step(0);
          if (pause !== null) return pause.then(() => this.#list({ ...request, after: entry.name }, items));
          continue;
        }
        if (items.length === request.limit) return { items, hasMore: true };
        items.push("streamId" in entry ? this.#streamItem(entry) : topicItem(entry));
      }
      const last = entries.at(-1);
      if (last === undefined || entries.length <= request.limit) return { items, hasMore: false };
      after = last.name;
    }
  }

  #isSkipped(entry: StreamEntry, { isOutputWanted }: ListRequest): boolean {
    return this.deps.isExpired(entry) || (isJobOutput(this.deps.metadata.view, entry) && isOutputWanted?.(entry.name) === false);
  }

  /** Omits the fields that only the owner knows unless the ownership gate is open. */
  #streamItem(entry: StreamEntry): ListItem {
    const session = this.deps.gate.isOpen ? this.deps.table.byId(entry.streamId) : undefined;
    return {
      name: entry.name,
      settings: entry.settings,
      isClosed: session?.isDurablyClosed ?? entry.isClosed,
      startOffset: session === undefined ? null : session.entry.startOffset,
      nextOffset: session === undefined ? null : session.stableOffset,
    };
  }
}

/** Returns the next streams and topics that begin with `prefix`, in byte order of their names. */
export function entriesByName(view: View, prefix: string, after: string | null, limit: number): readonly NamedEntry[] {
  // Only the hidden names of segments lack the slash, and there may be many to skip.
  if (prefix !== "" && !prefix.startsWith("/")) return [];
  const streams = view.listStreams(prefix || "/", after, limit);
  const topics = view.topics.list(prefix, after, limit);
  if (topics.length === 0) return streams;
  return [...streams, ...topics].sort((left, right) => (sortKeyOf(left.name) < sortKeyOf(right.name) ? -1 : 1)).slice(0, limit);
}

function topicItem(topic: TopicEntry): ListItem {
  return { name: topic.name, settings: topic.settings, isClosed: topic.status === "closed", startOffset: null, nextOffset: null, topic };
}
