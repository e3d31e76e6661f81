/** The append of a record that refers to a payload. */
import { PICO_JSON_BATCH_TYPE } from "../../protocol/wire/header-names.ts";
import { encodeBase64 } from "../core/base64.ts";
import { type BytesInput, toBytes } from "../core/values.ts";
import type { HttpRequest, HttpResponse, Transport } from "../http/transport.ts";
import type { PayloadUploadOptions } from "../payload/source.ts";
import { type PicoHeaderInput, toNewRecord } from "./records.ts";

export interface PayloadRecordOptions extends PayloadUploadOptions {
  /** @default null */
  readonly key?: BytesInput | null;
  readonly headers?: readonly PicoHeaderInput[];
}

/** Sends `request` with this record as its body. Without a producer, it is retried only if it certainly had no effect. */
export function sendPayloadRecord(
  transport: Transport,
  request: HttpRequest,
  ticket: string,
  options: PayloadRecordOptions,
): Promise<HttpResponse> {
  const { key, headers } = toNewRecord({ key: options.key ?? null, headers: options.headers ?? [] });
  const encode = (bytes: Uint8Array | null): string | null => (bytes === null ? null : encodeBase64(bytes));
  const record = { key_b64: encode(key), headers: headers.map(({ name, value }) => ({ name, value_b64: encode(value) })), payload: ticket };
  const body = toBytes(JSON.stringify({ records: [record] }));
  const append = { ...request, headers: { ...request.headers, "content-type": PICO_JSON_BATCH_TYPE }, body };
  return transport.repeat(() => transport.attempt(append), request.signal);
}
