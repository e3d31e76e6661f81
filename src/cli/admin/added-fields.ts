/** Lets the CLI read the responses of a node that runs an earlier version, as during an upgrade. */
import { KindGuard, type TSchema } from "@sinclair/typebox";

/** Fields that earlier versions do not send, and what their absence means. */
const ADDED_FIELDS: Readonly<Record<string, unknown>> = {
  appendRecordsPerSec: null,
  appendBytesPerSec: null,
  busiestStreams: [],
  kafkaAddress: null,
  retentionMs: null,
  retentionBytes: null,
  topic: null,
  topicCount: 0,
  segmentCount: 0,
};

/** Sets each added field that `schema` has and `value` lacks, in nested objects and arrays too. */
export function fillAddedFields(schema: TSchema, value: unknown): void {
  if (KindGuard.IsArray(schema) && Array.isArray(value)) for (const item of value) fillAddedFields(schema.items, item);
  if (!KindGuard.IsObject(schema) || typeof value !== "object" || value === null) return;
  for (const [name, field] of Object.entries(schema.properties)) {
    if (name in value) fillAddedFields(field, Reflect.get(value, name));
    else if (name in ADDED_FIELDS) Reflect.set(value, name, ADDED_FIELDS[name]);
  }
}
