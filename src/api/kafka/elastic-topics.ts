/**
 * How Kafka clients are told that they cannot use an elastic topic. Few responses have a field for the reason, and librdkafka's groups
 * report any invalid topic as unknown. So the log has the reason too. The caller must have authorized the topic.
 */
import type { View } from "../../metadata/state/view.ts";
import type { Notices } from "./notices.ts";
import { KafkaError } from "./wire/errors.ts";

const MESSAGE =
  "Kafka clients cannot use an elastic topic; use it over HTTP, or create a topic with 64 or more partitions, which move between nodes";

export class ElasticTopicError extends KafkaError {
  constructor() {
    super("INVALID_TOPIC_EXCEPTION", MESSAGE);
  }
}

/** `name` is absolute. */
export function isElasticTopic(view: Pick<View, "topics">, name: string): boolean {
  const topic = view.topics.byName(name);
  return topic !== null && topic.scaling !== null && topic.status !== "deleting";
}

/** `topic` is the Kafka name. */
export function warnOfElasticTopic(notices: Pick<Notices, "warn">, topic: string | null | undefined): void {
  notices.warn(MESSAGE, { topic });
}
