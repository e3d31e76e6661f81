/**
 * Decides from its record whether a job can be taken as a message. Pure. Any other job runs by itself in its turn, and until then holds up
 * the later jobs of its key. Each reason here is shown in a lookup of that job.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { decodeUtf8, EMPTY_BYTES, equalBytes } from "../../../../lib/bytes.ts";
import { depthOf, isJson, toJsonLine } from "../../../../lib/encoding/json-text.ts";
import { STEP_VALUE_BYTES_MAX, STEP_VALUE_DEPTH_MAX } from "../../../../wire/jobs.ts";
import { hasCopyId, parentOf } from "../../definitions/record-headers.ts";

export const HAS_RUN = "it has run before";

/** The job's body as the JSON text of a signal's value, or why the job cannot be taken. */
export type MessageBody = { readonly value: string } | { readonly reason: string };

/** `takerKey` is the key of the job that waits. Two keys can have one hash, and their jobs then share a chain. */
export function readMessage(record: StoredRecord, takerKey: Uint8Array): MessageBody {
  const { key, body, isReference } = record;
  if (!equalBytes(key ?? EMPTY_BYTES, takerKey)) return { reason: "it has another key, which happens to have the same hash" };
  if (parentOf(record) !== null) return { reason: "it is a child job, whose parent waits for its own result" };
  if (hasCopyId(record)) return { reason: HAS_RUN };
  if (isReference === true) return { reason: "its body is a payload" };
  return readMessageBody(body);
}

export function readMessageBody(body: Uint8Array | null): MessageBody {
  if (body === null) return { reason: "it has no body" };
  if (body.length > STEP_VALUE_BYTES_MAX) return { reason: `its body has ${body.length} bytes, and the limit is ${STEP_VALUE_BYTES_MAX}` };
  const text = decodeUtf8(body);
  // The depth comes first, so that no deeply nested text is parsed.
  if (text !== null && depthOf(text) > STEP_VALUE_DEPTH_MAX) return { reason: `its body has more than ${STEP_VALUE_DEPTH_MAX} levels` };
  if (text === null || !isJson(text)) return { reason: "its body is not JSON" };
  const value = toJsonLine(text);
  return value === "null" ? { reason: "its body is null, which a handler could not tell from a timeout" } : { value };
}
