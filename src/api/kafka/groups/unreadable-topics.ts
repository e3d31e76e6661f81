/**
 * The topics that a member of the consumer protocol subscribes to, and that its token may see but not read.
 *
 * An error in a heartbeat has no topic, and stops all of the member's topics. So, as in Kafka, the member is assigned such a topic, and
 * each Fetch of it fails with an error that names it. But the group knows nothing of that assignment. The topic's partitions stay with the
 * members that may read them, and no queue keeps records for a reader that cannot read.
 *
 * A client sends its topics again when it connects to another coordinator, so they are kept only in memory.
 */
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { View } from "../../../metadata/state/view.ts";
import { type Grant, mayConsume } from "../../../services/auth/grant.ts";
import { streamsOf } from "../../../services/cluster/units.ts";
import { FIND_PERMISSIONS } from "../cluster/topic-lookup.ts";
import { authorizeTopic } from "../partitions.ts";
import { streamNameOf } from "../topic-names.ts";

/** Of all members together. */
const NAMES_MAX = 20_000;

export interface Subscription {
  /** Absolute names, sorted. */
  readonly readable: readonly string[];
  readonly unreadable: readonly string[];
}

/**
 * Throws `TOPIC_AUTHORIZATION_FAILED` if the token may read none of the topics, or may not see one, as in Kafka. It also does for a topic
 * that the token may only view, which each member would fetch whole.
 */
export function divideTopics(topics: readonly string[], grant: Grant | null): Subscription {
  const hasReadable = grant === null || topics.some((topic) => mayConsume(grant, streamNameOf(topic, grant)));
  const readable: string[] = [];
  const unreadable: string[] = [];
  for (const topic of new Set(topics)) {
    const name = streamNameOf(topic, grant);
    const failsInFetch = grant !== null && !grant.allows("view", name) && grant.allowsAny(FIND_PERMISSIONS, name);
    if (hasReadable && failsInFetch) unreadable.push(name);
    else readable.push(authorizeTopic(topic, grant, "read"));
  }
  return { readable: readable.sort(), unreadable };
}

export class UnreadableTopics {
  readonly #namesByMember = new LruMap<string, readonly string[]>(NAMES_MAX);

  /** Returns false if the member has had none, and still has none. */
  set(group: string, memberId: string, names: readonly string[]): boolean {
    const key = keyOf(group, memberId);
    if (names.length === 0) return this.#namesByMember.delete(key);
    this.#namesByMember.set(key, names, names.length);
    return true;
  }

  /** Returns the stream ids of their partitions. */
  streamIdsOf(view: View, group: string, memberId: string): number[] {
    const names = this.#namesByMember.get(keyOf(group, memberId)) ?? [];
    return names.flatMap((name) => streamsOf(view, name).map(({ streamId }) => streamId));
  }
}

/** Neither has control characters. */
function keyOf(group: string, memberId: string): string {
  return `${group}\n${memberId}`;
}
