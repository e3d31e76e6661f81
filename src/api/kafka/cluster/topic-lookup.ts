/** Finds topics other than by name: by id, and all that a client may see. */

import type { Steps } from "../../../lib/async/work-queue.ts";
import type { Permission } from "../../../lib/auth/scope.ts";
import { settlesWithin } from "../../../lib/clock.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { entriesByName, type NamedEntry } from "../../../services/streams/listing/list.ts";
import type { KafkaContext } from "../handler.ts";
import { LISTED_PARTITIONS_MAX, LISTED_TOPICS_MAX, SCANNED_NAMES_MAX } from "../limits.ts";
import { allowsAny } from "../partitions.ts";
import { topicNameOf } from "../topic-names.ts";
import { KafkaError } from "../wire/errors.ts";
import type { Uuid } from "../wire/schema.ts";
import type { TopicIds } from "./topic-ids.ts";

/** Every client must find a topic's leaders before it can do anything with it. */
export const FIND_PERMISSIONS: readonly Permission[] = ["head", "view", "list", "append", "create", "delete", "trim"];

const SCAN_PAGE_NAMES = 100;
/** Clients need their leaders even while the database is not responding. */
const REFRESH_MS_MAX = 1000;

/** Waits briefly for the changes that other nodes have acknowledged. */
export function awaitFreshView({ clock, metadata }: Pick<KafkaContext, "clock" | "metadata">): Promise<unknown> | null {
  const refreshed = refreshView(metadata);
  return refreshed === null ? null : settlesWithin(clock, refreshed, REFRESH_MS_MAX);
}

/** Returns the topic's Kafka name. Throws `UNKNOWN_TOPIC_ID`, also for a topic that the client may not see. */
export function topicNameById(view: View, ids: TopicIds, uuid: Uuid, grant: Grant | null): string {
  const id = ids.streamIdOf(uuid);
  const entry = id === null ? null : (view.topics.byId(id) ?? view.streamById(id));
  const topic = entry !== null && isVisible(entry, grant) ? topicNameOf(entry.name, grant) : null;
  if (topic === null) throw new KafkaError("UNKNOWN_TOPIC_ID", `no topic has the id ${uuid}`);
  return topic;
}

export interface TopicList {
  /** Kafka names. */
  readonly topics: readonly string[];
  readonly isComplete: boolean;
}

/** Scans only what the grant covers, so a narrow token has a complete list however many other streams there are. */
export function* listTopics(view: View, grant: Grant | null): Steps<TopicList> {
  const topics = new Set<string>();
  let partitionCount = 0;
  let scannedCount = 0;
  for (const entry of coveredEntries(view, grant)) {
    const topic = isVisible(entry, grant) ? topicNameOf(entry.name, grant) : null;
    const isNew = topic !== null && !topics.has(topic);
    if (isNew) partitionCount += "active" in entry ? entry.active.length : 1;
    scannedCount += 1;
    if (scannedCount > SCANNED_NAMES_MAX || partitionCount > LISTED_PARTITIONS_MAX || (isNew && topics.size === LISTED_TOPICS_MAX)) {
      return { topics: [...topics], isComplete: false };
    }
    if (isNew) topics.add(topic);
    if (scannedCount % SCAN_PAGE_NAMES === 0) yield;
  }
  return { topics: [...topics], isComplete: true };
}

function* coveredEntries(view: View, grant: Grant | null): Generator<NamedEntry> {
  if (grant !== null && !allowsAny(grant, FIND_PERMISSIONS)) return;
  for (const matcher of grant === null || grant.coversAllStreams ? [{ prefix: "/" }] : grant.scope.streams) {
    if ("exact" in matcher) {
      const entry = view.topics.byName(matcher.exact) ?? view.streamByName(matcher.exact);
      if (entry !== null) yield entry;
      continue;
    }
    for (let after: string | null = null, isLast = false; !isLast; ) {
      const entries = entriesByName(view, matcher.prefix, after, SCAN_PAGE_NAMES);
      yield* entries;
      after = entries.at(-1)?.name ?? null;
      isLast = entries.length < SCAN_PAGE_NAMES;
    }
  }
}

function isVisible(entry: NamedEntry, grant: Grant | null): boolean {
  if (grant !== null && !(allowsAny(grant, FIND_PERMISSIONS) && grant.covers(entry.name))) return false;
  return "active" in entry ? entry.scaling === null && entry.status !== "deleting" : !entry.isDeleted;
}
