/** What the two protocols of SQS have in common. They carry the same actions, and differ only in their encoding. */
import type { Exchange } from "../../http/server/exchange.ts";
import type { SqsError } from "./errors.ts";
import type { Input } from "./input.ts";

export interface SqsRequest {
  readonly action: string;
  readonly input: Input;
}

/** The result of an action, in the shape of the JSON protocol. Members that are undefined are left out. */
export interface Output {
  readonly [member: string]: OutputValue | undefined;
}

export type OutputValue = string | number | boolean | Output | readonly OutputValue[];

export interface Protocol {
  /** Throws `SqsError`. */
  decode(exchange: Pick<Exchange, "headers" | "rawQuery">, body: Uint8Array): SqsRequest;
  /** `output` is null for an action without a result. */
  success(action: string, output: Output | null, requestId: string): Response;
  failure(error: SqsError, requestId: string): Response;
}

export const REQUEST_ID_HEADER = "x-amzn-requestid";

/** The characters that XML cannot carry, which SQS therefore rejects in both protocols. Lone surrogates are among them. */
export const FORBIDDEN_CHARACTER = /[^\t\n\r\x20-\ud7ff\ue000-\ufffd\u{10000}-\u{10ffff}]/u;
