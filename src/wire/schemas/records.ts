/** Records as JSON. Valid UTF-8 is sent as `<name>`, and other bytes as base64 in `<name>_b64`. */
import { Type as t } from "@sinclair/typebox";
import { RECORD_HEADERS_MAX } from "../../domain/limits.ts";
import { Count, Nullable, Timestamp } from "./parts.ts";
import { Expecting, Omissible } from "./read-value.ts";

const TextOf = (what: string) => t.Optional(Nullable(t.String({ description: `${what}, if it is valid UTF-8` }), "if there is none"));
const Base64Of = (what: string) => t.Optional(t.String({ contentEncoding: "base64", description: `${what} in base64, if it is not` }));

const RecordHeader = t.Object({ name: t.String(), value: TextOf("The value"), value_b64: Base64Of("The value") }, { $id: "RecordHeader" });

const PayloadReference = t.Object(
  {
    size: Count("Size in bytes"),
    sha256: t.String({ description: "SHA-256 in hex" }),
    contentType: t.String({ description: "Media type, such as `video/mp4`" }),
    url: t.String({ description: "Path and query of the download" }),
    fileName: t.Optional(t.String({ description: "The value of the record's header `pico-file-name`" })),
  },
  {
    $id: "PayloadReference",
    description: "Present only if the record refers to a payload. Its body is then this object, without the file name, as a claim check",
  },
);

/** The members that the sender of a record chooses. */
export const contentFields = {
  key: TextOf("The key"),
  key_b64: Base64Of("The key"),
  headers: t.Optional(t.Array(RecordHeader, { maxItems: RECORD_HEADERS_MAX })),
  body: TextOf("The body"),
  body_b64: Base64Of("The body"),
};

/** The members of a stored record, whether it is read from a stream or delivered by a queue. */
export const recordFields = {
  segment: t.Optional(Count("The partition or segment, if the record is one of a whole topic")),
  seq: Count("The record's position in its stream, partition or segment"),
  timestamp: Timestamp("When it was appended"),
  event_time: t.Optional(Timestamp("The time that its sender gave it, over HTTP or Kafka")),
  ...contentFields,
  payload: t.Optional(PayloadReference),
};

export const PicoRecord = t.Object(
  {
    ...recordFields,
    decoded: t.Optional(t.Unknown({ description: "With `decode`, a body that has a schema: any JSON for `true`, and otherwise its text" })),
    decoded_key: t.Optional(t.Unknown({ description: "The same for the key" })),
    decoded_fields: t.Optional(t.Unknown({ description: "With `decode=fields`, the types of a schema, in the first record that has it" })),
    decoded_types: t.Optional(
      t.Unknown({ description: "Beside `decoded_fields`, the paths that tell kinds of records apart, and their names" }),
    ),
    decoded_with_types: t.Optional(
      t.Unknown({ description: "With `decode=fields`, the text that conditions on `@type` read, or null if it would be too large" }),
    ),
    decoded_hides_text: t.Optional(
      t.Boolean({ description: "With `decode=fields`, true if a search for text also reads the stored body" }),
    ),
    decoded_key_hides_text: t.Optional(t.Boolean({ description: "The same for the key" })),
    decode_error: t.Optional(t.String({ description: "Why the body or the key could not be decoded" })),
  },
  { $id: "PicoRecord" },
);

export const Base64 = t.String({ pattern: "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$", contentEncoding: "base64" });

/** The schema only describes a header. The decoder of records checks it, so that every route reports the same errors. */
export const NewHeader = Expecting(
  "a header",
  t.Object({ name: t.String(), value: Omissible(t.String()), value_b64: Omissible(Base64) }, { $id: "NewHeader" }),
  () => true,
);
