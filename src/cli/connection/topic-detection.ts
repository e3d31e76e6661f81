/** Commands first treat a name as a stream, so that plain streams need no extra request. The failure then shows if it is a topic. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { TopicHandle } from "../../client/topic/handle.ts";
import { lookUpShape } from "../../client/topic/look-up-shape.ts";
import type { TopicShape } from "../../client/topic/settings.ts";

/** Whether the request succeeded, but for a whole topic. */
export function isTopicError(error: unknown): boolean {
  return isStreamError(error) && error.facts.isTopic === true;
}

/** Returns the topic's shape if the name being a topic explains `error`. Otherwise throws `error`. */
export async function requireTopic(error: unknown, topic: TopicHandle): Promise<TopicShape> {
  if (isTopicError(error)) return lookUpShape(topic);
  if (!isStreamError(error, "bad_request")) throw error;
  const shape = await lookUpShape(topic).catch(() => Promise.reject(error));
  if (shape.kind === "stream") throw error;
  return shape;
}
