/**
 * A stream's Kafka name is its path without the first slash, and with `.` for each other slash: `/orders/eu` is `orders.eu`. The
 * mapping is one-to-one, so a stream whose name has a dot, or a character that Kafka forbids, has no Kafka name.
 */
import { reservedSegmentOf } from "./stream-name.ts";

const KAFKA_NAME = /^(?!\.\.?$)[\w.-]{1,249}$/;

/** Returns null if the stream has no Kafka name. */
export function kafkaNameOf(path: string): string | null {
  if (!path.startsWith("/") || path.includes(".") || reservedSegmentOf(path) !== null) return null;
  const topic = path.slice(1).replaceAll("/", ".");
  return KAFKA_NAME.test(topic) ? topic : null;
}

/** Returns null if Kafka does not allow the name. The path may be a reserved one. */
export function pathOfKafkaName(topic: string): string | null {
  return KAFKA_NAME.test(topic) ? `/${topic.replaceAll(".", "/")}` : null;
}
