/** Looks up the topic that a request names. */
import { PicoError } from "../../lib/errors.ts";
import type { TopicEntry } from "../../metadata/state/topic-entries.ts";
import type { View } from "../../metadata/state/view.ts";
import { notFound } from "../streams/stream-service.ts";

/** Throws `not_found` from the moment a topic is marked as deleted, and `unavailable` if the name has gone to a plain stream. */
export function requireTopic(view: View, name: string): TopicEntry {
  const topic = view.topics.byName(name);
  if (topic !== null && topic.status !== "deleting") return topic;
  if (view.streamByName(name) === null) throw notFound(name);
  throw new PicoError("unavailable", `topic ${name} was replaced by a stream during the request; try again`, { retryAfterSeconds: 1 });
}

/** Returns the current entry of the same topic. Throws `not_found` if it is deleted, even if its name is in use again. */
export function currentTopic(view: View, { topicId, name }: TopicEntry): TopicEntry {
  const topic = view.topics.byId(topicId);
  if (topic === null || topic.status === "deleting") throw notFound(name);
  return topic;
}
