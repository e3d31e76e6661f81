/**
 * A stream's Kafka name is its path without the first slash, and with `.` for each other slash: `/orders/eu` is `orders.eu`. The
 * mapping is one-to-one, so a stream whose name has a dot, or a character that Kafka forbids, has no Kafka name.
 */
import type { Grant } from "../auth/grant.ts";
import { messageOf } from "../lib/errors.ts";
import { quoteInput } from "../protocol/wire/quote-input.ts";
import { checkStreamName, reservedSegmentOf } from "../protocol/wire/stream-name.ts";
import { KafkaError } from "./wire/errors.ts";

const TOPIC_NAME = /^(?!\.\.?$)[\w.-]{1,249}$/;

/** Returns the absolute stream name, under the token's automatic prefix if it has one. Throws `INVALID_TOPIC_EXCEPTION`. */
export function streamNameOf(topic: string, grant: Grant | null = null): string {
  if (!TOPIC_NAME.test(topic)) throw invalidTopic(topic, 'expected 1 to 249 letters, digits, ".", "_" and "-", other than "." and ".."');
  const path = `/${topic.replaceAll(".", "/")}`;
  const name = grant === null ? path : grant.resolve(path);
  const reserved = reservedSegmentOf(name);
  if (reserved !== null) throw invalidTopic(topic, `${reserved} is reserved for the server`);
  try {
    if (name !== path) checkStreamName(name);
  } catch (error) {
    throw invalidTopic(topic, messageOf(error));
  }
  return name;
}

/** The inverse of `streamNameOf`. Returns null if the stream has no Kafka name. */
export function topicNameOf(name: string, grant: Grant | null = null): string | null {
  const path = grant === null ? name : grant.relative(name);
  if (!path.startsWith("/") || path.includes(".") || reservedSegmentOf(name) !== null) return null;
  const topic = path.slice(1).replaceAll("/", ".");
  return TOPIC_NAME.test(topic) ? topic : null;
}

function invalidTopic(topic: string, problem: string): KafkaError {
  return new KafkaError("INVALID_TOPIC_EXCEPTION", `invalid topic name ${quoteInput(topic)}: ${problem}`);
}
