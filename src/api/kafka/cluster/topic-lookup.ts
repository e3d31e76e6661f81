/** Finds topics other than by name: by id, and all that a client may see. */

import type { Permission } from "../../../domain/auth/scope.ts";
import type { Steps } from "../../../lib/async/work-queue.ts";
import { settlesWithin } from "../../../lib/clock.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { NameCursor, rangesOf } from "../../../services/streams/listing/catalog.ts";
import type { NamedEntry } from "../../../services/streams/listing/list.ts";
import type { KafkaContext } from "../handler.ts";
import { topicNameOf } from "../topic-names.ts";
import { KafkaError } from "../wire/errors.ts";
import type { Uuid } from "../wire/schema.ts";
import type { TopicIds } from "./topic-ids.ts";

/** Every client must find a topic's leaders before it can do anything with it. */
export const FIND_PERMISSIONS: readonly Permission[] = ["head", "view", "list", "append", "create", "delete", "trim"];

const SCAN_STEP_NAMES = 100;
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
  const topic = entry === null ? null : visibleTopicOf(entry, grant);
  if (topic === null) throw new KafkaError("UNKNOWN_TOPIC_ID", `no topic has the id ${uuid}`);
  return topic;
}

export function entryNamed(view: View, name: string): NamedEntry | null {
  return view.topics.byName(name) ?? view.streamByName(name);
}

/** Returns the Kafka name, or null if the entry has none or the client may not see it. */
export function visibleTopicOf(entry: NamedEntry, grant: Grant | null): string | null {
  return isVisible(entry, grant) ? topicNameOf(entry.name, grant) : null;
}

/**
 * Visits the topics that the client may see, in the order of their names, until `visit` returns false. Starts at the absolute name
 * `from`, if given. Examines only the names that the grant covers, and returns their number.
 */
export function* scanTopics(
  view: View,
  grant: Grant | null,
  visit: (entry: NamedEntry, topic: string) => unknown,
  from: string | null = null,
): Steps<number> {
  if (grant !== null && !FIND_PERMISSIONS.some((permission) => grant.allowsSomewhere(permission))) return 0;
  const allowed = grant === null || grant.coversAllStreams ? [{ prefix: "/" }] : grant.covered;
  const names = new NameCursor(view, rangesOf(allowed, "/"), from === null ? null : { path: from, isFolder: false });
  const first = from === null ? null : entryNamed(view, from);
  let scannedCount = 0;
  for (let entry = first ?? names.next(); entry !== null; entry = names.next()) {
    const topic = visibleTopicOf(entry, grant);
    if (topic !== null && visit(entry, topic) === false) break;
    scannedCount += 1;
    if (scannedCount % SCAN_STEP_NAMES === 0) yield;
  }
  return scannedCount;
}

function isVisible(entry: NamedEntry, grant: Grant | null): boolean {
  if (grant?.allowsAny(FIND_PERMISSIONS, entry.name) === false) return false;
  return "active" in entry ? entry.scaling === null && entry.status !== "deleting" : !entry.isDeleted;
}
