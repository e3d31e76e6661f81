/** The description of one operation of a stream protocol, for the OpenAPI document, and the parts that many operations share. */
import { type TSchema, Type as t } from "@sinclair/typebox";

export interface OperationSpec {
  /** The group that the explorer shows the operation in. */
  readonly tag: string;
  /** A few words, without a full stop. */
  readonly summary: string;
  readonly description: string;
  readonly parameters?: readonly ParameterSpec[];
  readonly body?: BodySpec;
  /** The responses by status. */
  readonly responses: Readonly<Record<number, ResponseSpec>>;
}

export interface ParameterSpec {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  /** Includes the unit and the limits. */
  readonly description: string;
  readonly schema: TSchema;
  readonly example?: string;
  /** @default true only in the path */
  readonly required?: boolean;
}

export interface BodySpec {
  readonly description: string;
  /** Whether a request without a body is rejected. @default false */
  readonly isRequired?: boolean;
  readonly contents: Readonly<Record<string, ContentSpec>>;
}

export interface ContentSpec {
  /** Omitted if no schema can describe the content, as for event streams. */
  readonly schema?: TSchema;
  readonly example?: unknown;
}

export interface ResponseSpec {
  readonly description: string;
  /** The content type of `schema`. @default application/json */
  readonly contentType?: string;
  /** Omitted if there is no body, or if `contents` describes it. */
  readonly schema?: TSchema;
  readonly example?: unknown;
  /** The bodies by content type, if there are several. */
  readonly contents?: Readonly<Record<string, ContentSpec>>;
  readonly headers?: Readonly<Record<string, HeaderSpec>>;
}

export interface HeaderSpec {
  readonly description: string;
  readonly schema: TSchema;
  /** Whether the response always has the header. */
  readonly isRequired?: boolean;
}

/** An error response of a route. Each protocol shows it in its own format. */
export interface Failure {
  /** Null for the protocol's general description of an invalid request. */
  readonly description: string | null;
  readonly code: string;
  /** An example. */
  readonly message: string;
  readonly headers: ResponseSpec["headers"];
}

export function failure(description: string | null, code: string, message: string, headers?: ResponseSpec["headers"]): Failure {
  return { description, code, message, headers };
}

export function invalid(message: string): Failure {
  return failure(null, "bad_request", message);
}

export const Bytes = t.String({ format: "binary" });
/** Stored bytes of any content type. Generators of clients need one type that they know, and skip `*\/*`. */
export const ANY_CONTENT: Readonly<Record<string, ContentSpec>> = { "application/octet-stream": { schema: Bytes }, "*/*": {} };
export const Offset = t.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

export function header(description: string, schema: TSchema = t.String(), isRequired = false): HeaderSpec {
  return { description, schema, isRequired };
}

export const RETRY_AFTER = { "Retry-After": header("Seconds to wait before retrying", t.Integer({ minimum: 0 }), true) };

/** Its headers are optional, because an operation may have other reasons for a 429. */
export const RATE_LIMITED = {
  description: "The token has reached the limit that `Pico-Limit` names. The request did nothing; send it again after `Retry-After`",
  code: "rate_limited",
  message: 'token "acme" has reached its limit requestsPerSec of 500 on this node; try again in 1 s',
  headers: {
    "Retry-After": { ...RETRY_AFTER["Retry-After"], isRequired: false },
    "Pico-Limit": header("The name of the token's limit, such as `requestsPerSec`"),
  },
} satisfies Failure;

/** The 307 response of operations that only a stream's owner serves. */
export const REDIRECT: ResponseSpec = {
  description: "Another node owns the stream. Repeat the request there unchanged, including its body",
  headers: { Location: header("URL of the stream on the owner's listener for the same protocol", t.String({ format: "uri" }), true) },
};

export const NOT_FOUND = failure("No such stream", "not_found", "there is no stream /orders/live");
export const GONE = failure(
  "The stream was deleted, but is retained for its forks",
  "gone",
  "stream /orders/live is deleted; forks still need its records",
);
export const TOO_LARGE = failure(
  "The body exceeds `--max-request-size`",
  "internal",
  "request body has 33554433 bytes or more, the limit is 33554432",
);
export const UNSUPPORTED_ENCODING = failure(
  "`Content-Encoding` is neither `gzip` nor `zstd`",
  "unsupported_encoding",
  'header Content-Encoding: "br" is not supported; compress the body once with gzip or zstd, or send it uncompressed',
);
export const CONTENT_ENCODING: ParameterSpec = {
  name: "Content-Encoding",
  in: "header",
  description: "`gzip` or `zstd`, if the body is compressed. The size limit applies to the decoded bytes.",
  schema: t.String(),
};
/** The 413 of a family that keeps the default limit. */
export const JSON_TOO_LARGE = { ...TOO_LARGE, description: "The body is larger than 16 KiB" };
