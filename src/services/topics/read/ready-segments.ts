/** Finds which of many segments and plain streams have something for a reader, with one message to each owner. */
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ListenerKind } from "../../ownership/router.ts";
import type { Dispatcher } from "../segments/dispatcher.ts";
import type { ReadPart } from "../segments/messages.ts";
import type { ReadyRequest, SegmentPosition } from "../topic-service.ts";
import type { TopicWaits } from "./waits.ts";

export interface ReadySegmentsDeps {
  readonly view: View;
  readonly dispatcher: Dispatcher;
  readonly waits: TopicWaits;
}

/** See `TopicService.findReady`. */
export async function findReadySegments(deps: ReadySegmentsDeps, request: ReadyRequest): Promise<readonly SegmentPosition[]> {
  const { positions, listener, waitMs, signal } = request;
  const tails = new Map<SegmentPosition, ReadPart>();
  for (const position of positions) {
    const entry = findEntry(deps.view, position);
    if (entry !== null) tails.set(position, { streamId: entry.streamId, from: position.from });
  }
  // In a fixed order, the reader's next request joins the waits that are still in flight at the other owners.
  const parts = [...tails.values()].sort((left, right) => left.streamId - right.streamId);
  // Every owner is asked, because the one that ends a wait first could otherwise starve the rest.
  const check = async (): Promise<SegmentPosition[]> => {
    const idle = await findIdle(deps, parts, listener);
    return positions.filter((position) => {
      const part = tails.get(position);
      return part === undefined || !idle.has(part);
    });
  };
  const [ready] = await Promise.all([check(), renewTtls(deps, parts, listener)]);
  if (ready.length > 0 || waitMs === 0 || signal.aborted) return ready;
  await deps.waits.waitForAny(parts, listener, waitMs, signal);
  return signal.aborted ? [] : check();
}

function findEntry(view: View, { name, segmentId }: SegmentPosition): StreamEntry | null {
  const topic = view.topics.byName(name);
  if (topic !== null) return topic.status === "deleting" ? null : view.topics.segment(topic.topicId, segmentId);
  return segmentId === 0 ? view.streamByName(name) : null;
}

/** Returns the parts that are known to be at the tail of an open stream. */
async function findIdle({ dispatcher }: ReadySegmentsDeps, parts: readonly ReadPart[], listener: ListenerKind): Promise<Set<ReadPart>> {
  const results = await dispatcher.send("locate", { parts, sinceMs: null }, listener);
  const idle = parts.filter(({ from }, at) => {
    const result = results[at];
    if (result?.kind !== "done") return false;
    const { offset, isSealed, isClosed = isSealed } = result.value;
    return offset === from && !isClosed;
  });
  return new Set(idle);
}

/** A stream must not expire under a reader that is too busy with others to wait for it. Even the shortest wait renews a TTL. */
async function renewTtls({ view, dispatcher }: ReadySegmentsDeps, parts: readonly ReadPart[], listener: ListenerKind): Promise<void> {
  const expiring = parts.filter(({ streamId }) => (view.streamById(streamId)?.settings.ttlSeconds ?? null) !== null);
  if (expiring.length > 0) await dispatcher.send("wait", { parts: expiring, timeoutMs: 0 }, listener);
}
