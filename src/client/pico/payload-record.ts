/** The append of a record that refers to a payload. */
import { PICO_JSON_BATCH_TYPE } from "../../protocol/wire/header-names.ts";
import { encodeBase64 } from "../core/base64.ts";
import { toBytes } from "../core/input.ts";
import type { HttpRequest, HttpResponse, Transport } from "../http/transport.ts";
import type { PayloadSource, PayloadUploadOptions } from "../payload/source.ts";
import { uploadPayload } from "../payload/upload.ts";
import { type PicoRecordFields, toNewRecord } from "./record-input.ts";

export interface PayloadRecordOptions extends PayloadUploadOptions, PicoRecordFields {}

/** Uploads the payload, and returns the body of the request that appends its record. An invalid record fails before the upload. */
export async function uploadPayloadRecord(
  transport: Transport,
  name: string,
  source: PayloadSource,
  options: PayloadRecordOptions,
): Promise<Uint8Array<ArrayBuffer>> {
  const { key, headers } = toNewRecord({ key: options.key ?? null, headers: options.headers ?? [] });
  const encode = (bytes: Uint8Array | null): string | null => (bytes === null ? null : encodeBase64(bytes));
  const record = { key_b64: encode(key), headers: headers.map((header) => ({ name: header.name, value_b64: encode(header.value) })) };
  const ticket = await uploadPayload(transport, name, source, options);
  return toBytes(JSON.stringify({ records: [{ ...record, payload: ticket }] }));
}

/** Sends `request` with that body. Without a producer, it is retried only if it certainly had no effect. */
export function sendPayloadRecord(transport: Transport, request: HttpRequest, body: Uint8Array<ArrayBuffer>): Promise<HttpResponse> {
  const append = { ...request, headers: { ...request.headers, "content-type": PICO_JSON_BATCH_TYPE }, body };
  return transport.repeat(() => transport.attempt(append), request.signal);
}
