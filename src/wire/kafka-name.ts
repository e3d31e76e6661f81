/**
 * A stream's Kafka name is its path without the first slash, and with `.` for each other slash: `/orders/eu` is `orders.eu`. The
 * mapping is one-to-one, so a stream whose name has a dot, or a character that Kafka forbids, has no Kafka name.
 */
import { reservedSegmentOf } from "./stream-name.ts";

const KAFKA_NAME = /^(?!\.\.?$)[\w.-]{1,249}$/;

/**
 * What precedes each Kafka name of a token with this automatic prefix. Unlike in HTTP, it also precedes a name that already begins
 * with it: clients keep sequences and offsets by name, so two names must never mean one stream or group.
 */
export function kafkaRootOf(namePrefix: string | null): string {
  return namePrefix?.endsWith("/") ? namePrefix : `${namePrefix ?? ""}/`;
}

/** Returns null if the stream has no Kafka name. */
export function kafkaNameOf(path: string, namePrefix: string | null = null): string | null {
  const root = kafkaRootOf(namePrefix);
  const relative = path.slice(root.length);
  if (!path.startsWith(root) || relative.includes(".") || reservedSegmentOf(path) !== null) return null;
  const topic = relative.replaceAll("/", ".");
  return KAFKA_NAME.test(topic) ? topic : null;
}

/** Returns null if Kafka does not allow the name. The path may be a reserved one. */
export function pathOfKafkaName(topic: string, namePrefix: string | null = null): string | null {
  return KAFKA_NAME.test(topic) ? kafkaRootOf(namePrefix) + topic.replaceAll(".", "/") : null;
}
