/** Schemas for the headers and query parameters of the Durable Streams protocol. */
import { Type } from "@sinclair/typebox";
import {
  ContentTypeField,
  FlagField,
  ProducerIdField,
  RequiredU64Field,
  StreamSeqField,
  TextField,
  U64Field,
} from "../../../wire/field-schemas.ts";
import { DURABLE_STREAMS_HEADERS as NAMES } from "../../../wire/header-names.ts";
import { compileFields } from "../../../wire/schema-check.ts";
import { RELATIVE_POSITION_FIELDS } from "../pipeline/relative-position.ts";
import { settingFields } from "../pipeline/setting-headers.ts";
import { EXPECTED_OFFSET_PATTERN, ISSUED_OFFSET_PATTERN, READ_OFFSET_PATTERN } from "../server/durable-streams-offset.ts";

export const durableStreamsCreateHeaders = compileFields(
  "header",
  Type.Object({
    "content-type": ContentTypeField,
    [NAMES.ttl]: U64Field("Sliding lifetime of the stream in seconds."),
    [NAMES.expiresAt]: TextField("When the stream expires, as an RFC 3339 timestamp."),
    ...settingFields(NAMES),
    [NAMES.closed]: FlagField("Creates the stream closed."),
    [NAMES.forkedFrom]: TextField("Path of the stream to fork."),
    [NAMES.forkOffset]: Type.Optional(
      Type.String({
        pattern: ISSUED_OFFSET_PATTERN,
        description: "an offset that this server returned",
        title: "Offset at which the fork diverges from its source.",
      }),
    ),
    [NAMES.forkSubOffset]: RequiredU64Field("Number of records (JSON) or bytes to inherit beyond the fork offset."),
  }),
);

export const durableStreamsAppendHeaders = compileFields(
  "header",
  Type.Object({
    "content-type": ContentTypeField,
    [NAMES.producerId]: ProducerIdField,
    [NAMES.producerEpoch]: RequiredU64Field("Epoch of the producer."),
    [NAMES.producerSeq]: RequiredU64Field("Sequence of this request within the epoch."),
    [NAMES.seq]: StreamSeqField,
    [NAMES.expectedOffset]: Type.Optional(
      Type.String({
        pattern: EXPECTED_OFFSET_PATTERN,
        description: "an offset that this server returned, or -1 for an empty stream",
        title: "Rejects the append unless this is the stream's next offset.",
      }),
    ),
    [NAMES.create]: FlagField("Creates the stream if there is none, with the content type, lifetime and settings in the headers."),
    [NAMES.closed]: FlagField("Closes the stream after appending the records."),
  }),
);

export const DURABLE_STREAMS_READ_PARAMETERS = ["offset", "live", "cursor"] as const;

export const durableStreamsReadQuery = compileFields(
  "parameter",
  Type.Object({
    offset: Type.Optional(
      Type.String({
        pattern: READ_OFFSET_PATTERN,
        description: "an offset that this server returned, -1 or now",
        title: "Where to read from.",
      }),
    ),
    ...RELATIVE_POSITION_FIELDS,
    live: Type.Optional(
      Type.Union([Type.Literal("long-poll"), Type.Literal("sse")], {
        description: "long-poll or sse",
        title: "Waits for records, or follows the stream; needs offset, since or last.",
      }),
    ),
    cursor: TextField("The cursor from the previous response, so that caches can distinguish live reads."),
  }),
);
