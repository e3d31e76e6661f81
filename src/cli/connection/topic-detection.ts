/** Commands first treat a name as a stream, so that plain streams need no extra request. The failure then shows if it is a topic. */
import { isStreamError } from "../../client/core/stream-error.ts";
import type { TopicHandle, TopicState } from "../../client/topic/handle.ts";

/** Whether the request succeeded, but for a whole topic. */
export function isTopicError(error: unknown): boolean {
  return isStreamError(error) && error.facts.isTopic === true;
}

/** Returns the topic's state if the name being a topic explains `error`. Otherwise throws `error`. */
export async function requireTopic(error: unknown, topic: TopicHandle): Promise<TopicState> {
  if (isTopicError(error)) return topic.head();
  if (!isStreamError(error, "bad_request")) throw error;
  const state = await topic.head().catch(() => Promise.reject(error));
  if (state.kind === "stream") throw error;
  return state;
}
