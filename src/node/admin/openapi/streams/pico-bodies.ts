/** The JSON schemas of batches and lists in the OpenAPI description of the Pico protocol. */
import { Type as t } from "@sinclair/typebox";
import { BATCH_RECORDS_MAX, LIST_LIMIT_MAX, RECORD_HEADERS_MAX } from "../../../../domain/limits.ts";
import { Omissible } from "../../../../wire/schemas/read-value.ts";
import { Base64, NewHeader } from "../../../../wire/schemas/records.ts";
import { valueSchema } from "../../../../wire/schemas/settings.ts";
import { listField } from "../../../../wire/setting.ts";
import { HEADER_SETTINGS } from "../../../../wire/stream-settings.ts";

const NewRecord = t.Object(
  {
    key: Omissible(t.String()),
    key_b64: Omissible(Base64),
    headers: Omissible(t.Array(NewHeader, { maxItems: RECORD_HEADERS_MAX })),
    body: Omissible(t.String()),
    body_b64: Omissible(Base64),
    event_time: Omissible(
      t.Union([t.Integer({ minimum: 0 }), t.String({ format: "date-time" })], {
        description: "When it happened, in Unix milliseconds or RFC 3339. Kafka's consumers get it as the record's timestamp",
      }),
    ),
    payload: t.Optional(t.Unknown({ description: "The ticket of an uploaded payload, in place of a body" })),
  },
  { $id: "NewRecord" },
);

export const PicoBatch = t.Object({ records: t.Array(NewRecord, { minItems: 1, maxItems: BATCH_RECORDS_MAX }) }, { $id: "PicoBatch" });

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
