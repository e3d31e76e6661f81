/** TypeBox schemas for individual headers and parameters, used by both protocols and by the OpenAPI document. */
import { Type } from "@sinclair/typebox";
import { CONTENT_TYPE_BYTES_MAX, PRODUCER_ID_BYTES_MAX, STREAM_SEQ_BYTES_MAX } from "../domain/limits.ts";

export const U64_OR_EMPTY = "^(0|[1-9][0-9]{0,19})?$";

/** A u64. An empty value counts as absent. */
export const U64Field = (title: string) =>
  Type.Optional(Type.String({ pattern: U64_OR_EMPTY, description: `a whole number from 0 to 2^64-1 in plain digits`, title: title }));

/** A u64 that may be absent, but not empty. */
export const RequiredU64Field = (title: string) =>
  Type.Optional(
    Type.String({ pattern: "^(0|[1-9][0-9]{0,19})$", description: `a whole number from 0 to 2^64-1 in plain digits`, title: title }),
  );

/** Rejects control characters, as RFC 9110 does, because the value is echoed in responses. */
export const ContentTypeField = Type.Optional(
  Type.String({
    maxLength: CONTENT_TYPE_BYTES_MAX,
    pattern: "^[\\x20-\\x7e]*$",
    description: `a media type of at most ${CONTENT_TYPE_BYTES_MAX} printable ASCII characters`,
    title: "Type of the records; stored verbatim.",
  }),
);

export const ProducerIdField = Type.Optional(
  Type.String({
    minLength: 1,
    maxLength: PRODUCER_ID_BYTES_MAX,
    description: `a string of 1 to ${PRODUCER_ID_BYTES_MAX} bytes`,
    title: "ID of the producer; requires its epoch and sequence.",
  }),
);

export const StreamSeqField = Type.Optional(
  Type.String({
    maxLength: STREAM_SEQ_BYTES_MAX,
    description: `a string of at most ${STREAM_SEQ_BYTES_MAX} bytes`,
    title: "Must be greater, in byte order, than the last value sent to the stream.",
  }),
);

export const TextField = (title: string) => Type.Optional(Type.String({ description: "a string", title: title }));

/** A flag is set by `true` in any letter case. Any other value leaves it unset. */
export const FlagField = (title: string) => TextField(`${title} Only \`true\`, in any letter case, counts.`);

export function isFlagSet(value: string | undefined): boolean {
  return value !== undefined && value.length === 4 && value.toLowerCase() === "true";
}
