/** The JSON schemas of records, batches and lists in the OpenAPI description of the Pico protocol. */
import { type TSchema, Type as t } from "@sinclair/typebox";
import { Offset } from "../../../../api/http/routes/framework/operation-spec.ts";
import { PayloadReference } from "../../../../api/http/routes/payloads.ts";
import { BATCH_RECORDS_MAX, LIST_LIMIT_MAX, RECORD_HEADERS_MAX } from "../../../../lib/limits.ts";
import { valueSchema } from "../../../../wire/schemas/settings.ts";
import { listField } from "../../../../wire/setting.ts";
import { HEADER_SETTINGS } from "../../../../wire/stream-settings.ts";

/** In JSON, valid UTF-8 is sent as `<name>`, and other bytes as base64 in `<name>_b64`. */
const bytesAs = (name: string) => ({
  [name]: t.Optional(t.Union([t.String(), t.Null()])),
  [`${name}_b64`]: t.Optional(t.String({ contentEncoding: "base64" })),
});

export const PicoRecord = t.Object(
  {
    segment: t.Optional(t.Integer({ minimum: 0, description: "The segment or partition, in a read of a whole topic" })),
    seq: Offset,
    timestamp: t.Integer({ minimum: 0, description: "Append time, in ms since the Unix epoch" }),
    event_time: t.Optional(t.Integer({ minimum: 0, description: "The timestamp that a Kafka producer gave the record, in the same unit" })),
    ...bytesAs("key"),
    headers: t.Optional(t.Array(t.Object({ name: t.String(), ...bytesAs("value") }), { maxItems: RECORD_HEADERS_MAX })),
    ...bytesAs("body"),
    payload: t.Optional(PayloadReference),
  },
  { $id: "PicoRecord" },
);

const OrNull = (schema: TSchema) => t.Optional(t.Union([schema, t.Null()]));
const Base64 = t.String({ pattern: "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$", contentEncoding: "base64" });
const newBytesAs = (name: string) => ({ [name]: OrNull(t.String()), [`${name}_b64`]: OrNull(Base64) });

export const PicoBatch = t.Object(
  {
    records: t.Array(
      t.Object({
        ...newBytesAs("key"),
        headers: OrNull(t.Array(t.Object({ name: t.String(), ...newBytesAs("value") }), { maxItems: RECORD_HEADERS_MAX })),
        ...newBytesAs("body"),
        payload: t.Optional(t.Unknown({ description: "The ticket of an uploaded payload, in place of a body" })),
      }),
      { minItems: 1, maxItems: BATCH_RECORDS_MAX },
    ),
  },
  { $id: "PicoBatch" },
);

export const PicoList = t.Object(
  {
    items: t.Array(
      t.Object({
        name: t.String(),
        content_type: t.String(),
        partitions: t.Integer({ minimum: 1, description: "1 for a plain stream; for an elastic topic, its active segments" }),
        min_segments: t.Optional(t.Integer({ minimum: 1, description: "Present only for an elastic topic" })),
        max_segments: t.Optional(t.Integer({ minimum: 1, description: "Present only for an elastic topic" })),
        closed: t.Boolean(),
        ttl: t.Optional(t.Integer({ minimum: 0, description: "Seconds" })),
        expires_at: t.Optional(t.String({ description: "RFC 3339" })),
        ...Object.fromEntries(HEADER_SETTINGS.map((setting) => [listField(setting), t.Optional(valueSchema(setting.type))])),
        start_seq: t.Optional(t.Integer({ minimum: 0, description: "Present only while a plain stream is in use on the responding node" })),
        next_seq: t.Optional(t.Integer({ minimum: 0, description: "Present under the same condition as `start_seq`" })),
      }),
      { maxItems: LIST_LIMIT_MAX },
    ),
    next: t.Optional(t.String({ description: "`cursor` of the next page; absent on the last page" })),
  },
  { $id: "PicoList" },
);
