/** The hand-written description of one operation of a stream protocol, for the OpenAPI document. */
import type { TSchema } from "@sinclair/typebox";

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
