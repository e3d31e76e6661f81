/** Schemas for the headers and query parameters of the Pico protocol. They validate requests and appear in the OpenAPI document. */
import { Type } from "@sinclair/typebox";
import { EVENT_TAG_PATTERN } from "../../../wire/event-id.ts";
import { ContentTypeField, FlagField, ProducerIdField, RequiredU64Field, TextField, U64Field } from "../../../wire/field-schemas.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { compileFields } from "../../../wire/schema-check.ts";
import { RELATIVE_POSITION_FIELDS } from "../pipeline/relative-position.ts";
import { settingFields } from "../pipeline/setting-headers.ts";

export const picoCreateHeaders = compileFields(
  "header",
  Type.Object({
    "content-type": ContentTypeField,
    [PICO_HEADERS.ttl]: U64Field("Sliding lifetime of the stream in seconds."),
    [PICO_HEADERS.expiresAt]: TextField("When the stream expires, as a UTC timestamp or in Unix milliseconds."),
    ...settingFields(PICO_HEADERS),
    [PICO_HEADERS.closed]: FlagField("Creates the stream closed."),
  }),
);

export const picoAppendHeaders = compileFields(
  "header",
  Type.Object({
    [PICO_HEADERS.producerId]: ProducerIdField,
    [PICO_HEADERS.producerEpoch]: RequiredU64Field("Epoch of the producer."),
    [PICO_HEADERS.producerSeq]: RequiredU64Field("Sequence of this request within the epoch."),
    [PICO_HEADERS.matchSeq]: U64Field("Rejects the append unless this is the current tail."),
    [PICO_HEADERS.trimSeq]: U64Field("Trims the records before this position; the body must be empty."),
    [PICO_HEADERS.closed]: FlagField("Closes the stream after appending the records."),
    [PICO_HEADERS.create]: FlagField("Creates the stream if there is none, with the content type, lifetime and settings in the headers."),
    [PICO_HEADERS.contentType]: TextField("The content type of a stream that a batch creates."),
    [PICO_HEADERS.key]: TextField("Key of the record."),
    [PICO_HEADERS.eventTime]: TextField("Event time of the record, in Unix milliseconds or RFC 3339."),
    [PICO_HEADERS.delayMs]: U64Field("Queues deliver the record no sooner than this many milliseconds from now, at most 30 days."),
    [PICO_HEADERS.messageId]: TextField(
      "Queues drop the record if a job with the same id is unfinished, or was sent recently and has succeeded.",
    ),
    [PICO_HEADERS.priority]: TextField("An integer from -100 to 100. Fair queues deliver records with a higher one first."),
  }),
);

export const PICO_READ_PARAMETERS = ["seq", "count", "bytes", "format", "event_times", "live", "cursor", "partition"] as const;

export const picoReadQuery = compileFields(
  "parameter",
  Type.Object({
    seq: Type.Optional(
      Type.String({
        pattern: `^([+-]?[0-9]+|[0-9]+${EVENT_TAG_PATTERN}|[nN][oO][wW])$`,
        description: "a position in decimal digits, the id of an event, or now",
        title: "Where to read from.",
      }),
    ),
    ...RELATIVE_POSITION_FIELDS,
    count: U64Field("At most this many records; 0: no limit."),
    bytes: U64Field("At most this many bytes, but at least one record; 0: no limit."),
    format: TextField("json, binary or raw."),
    event_times: Type.Optional(
      Type.Union([Type.Literal("true"), Type.Literal("false")], {
        description: "true or false",
        title: "Adds the records' event times to a binary page. A JSON page always has them.",
      }),
    ),
    decode: TextField(
      "true adds the JSON of records that have a schema in the registry; text gives it as a string, and fields also its types.",
    ),
    live: Type.Optional(
      Type.Union([Type.Literal("long-poll"), Type.Literal("sse")], {
        description: "long-poll or sse",
        title: "Waits for records, or follows the stream.",
      }),
    ),
    cursor: TextField("The cursor from the previous response, so that caches can distinguish long polls."),
    turns: TextField("true makes the page smaller than `bytes` while retention is close, for a reader that takes many streams in turn."),
  }),
);

export const PICO_LIST_PARAMETERS = ["prefix", "outputs", "limit", "cursor", "start_after"] as const;

export const picoListQuery = compileFields(
  "parameter",
  Type.Object({
    prefix: TextField("Lists only names that begin with this text."),
    outputs: Type.Optional(
      Type.String({
        pattern: "^(true|false)?$",
        description: "true or false",
        title: "Whether the outputs of jobs are listed. By default, they are only if the prefix begins with their `{source}/output`.",
      }),
    ),
    limit: U64Field("Maximum number of streams; 0 selects the default."),
    cursor: TextField("The `next` field of the previous response."),
    start_after: TextField("Lists only names that sort after this one."),
  }),
);
