/** Translates between the topic names of one client and absolute stream names. */

import { parseOutputName } from "../../domain/job-output-name.ts";
import { messageOf } from "../../lib/errors.ts";
import type { Grant } from "../../services/auth/grant.ts";
import { kafkaNameOf, pathOfKafkaName } from "../../wire/kafka-name.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import { checkStreamName, reservedSegmentOf } from "../../wire/stream-name.ts";
import { KafkaError } from "./wire/errors.ts";

/** Returns the absolute stream name, under the token's automatic prefix if it has one. Throws `INVALID_TOPIC_EXCEPTION`. */
export function streamNameOf(topic: string, grant: Grant | null = null): string {
  const namePrefix = grant?.namePrefix ?? null;
  const name = pathOfKafkaName(topic, namePrefix);
  if (name === null) throw invalidTopic(topic, 'expected 1 to 249 letters, digits, ".", "_" and "-", other than "." and ".."');
  const reserved = reservedSegmentOf(name);
  if (reserved !== null) throw invalidTopic(topic, `${reserved} is reserved for the server`);
  try {
    if (namePrefix !== null) checkStreamName(name);
  } catch (error) {
    throw invalidTopic(topic, messageOf(error));
  }
  return name;
}

/** Tools read these to learn a broker's own state, which is stored elsewhere here. An empty topic would mislead them. */
export function isInternalTopic(topic: string): boolean {
  return /^__(consumer_offsets|transaction_state|share_group_state|cluster_metadata)$/.test(topic);
}

/** Whether the topic may be the output of a job. A token's automatic prefix may hide all of the name but the job's reference. */
export function mayBeOutputTopic(topic: string): boolean {
  return parseOutputName(`/output/${topic.slice(topic.lastIndexOf(".") + 1)}`) !== null;
}

/** Throws `INVALID_TOPIC_EXCEPTION` for a name that no new topic may have. */
export function checkNotInternal(topic: string): void {
  if (isInternalTopic(topic)) throw invalidTopic(topic, "it is the name of one of Kafka's internal topics, which PicoMQ does not have");
}

/** The inverse of `streamNameOf`. Returns null if the stream has no Kafka name. */
export function topicNameOf(name: string, grant: Grant | null = null): string | null {
  return kafkaNameOf(name, grant?.namePrefix);
}

function invalidTopic(topic: string, problem: string): KafkaError {
  return new KafkaError("INVALID_TOPIC_EXCEPTION", `invalid topic name ${quoteInput(topic)}: ${problem}`);
}
