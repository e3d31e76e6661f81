/** The append of a record that refers to a payload. */

import { baseNameOf, FILE_NAME_BYTES_MAX, FILE_NAME_HEADER } from "../../domain/file-name.ts";
import { RECORD_HEADERS_MAX } from "../../domain/limits.ts";
import { PICO_JSON_BATCH_TYPE } from "../../wire/header-names.ts";
import { invalidInput, toBytes } from "../core/arguments/input.ts";
import { encodeBase64 } from "../core/base64.ts";
import type { HttpRequest, HttpResponse, Transport } from "../http/transport.ts";
import type { PayloadSource, PayloadUploadOptions } from "../payload/source.ts";
import { uploadPayload } from "../payload/upload.ts";
import { type PicoHeaderInput, type PicoRecordFields, rejectEventTime, toNewRecord } from "./record-input.ts";
import { warnIfRecordsShareId } from "./repeated-ids.ts";

/** The options of `appendPayload`: those of the upload, and the key and headers of the record that refers to the payload. */
export interface PayloadRecordOptions extends PayloadUploadOptions, PicoRecordFields {
  /**
   * The name under which a browser saves the payload, up to 1,024 bytes, or null for none. It is stored as the header `pico-file-name`.
   * @default the name of a `File`, without its directory
   */
  readonly fileName?: string | null;
}

/** Uploads the payload, and returns the body of the request that appends its record. An invalid record fails before the upload. */
export async function uploadPayloadRecord(
  transport: Transport,
  name: string,
  source: PayloadSource,
  options: PayloadRecordOptions,
): Promise<Uint8Array<ArrayBuffer>> {
  rejectEventTime(options, "put the time in a header");
  const given = toNewRecord({ key: options.key ?? null, headers: options.headers ?? [] });
  const { key, headers } = toNewRecord({ ...given, headers: [...given.headers, ...fileNameHeaders(source, options, given.headers)] });
  const encode = (bytes: Uint8Array | null): string | null => (bytes === null ? null : encodeBase64(bytes));
  const record = { key_b64: encode(key), headers: headers.map((header) => ({ name: header.name, value_b64: encode(header.value) })) };
  const ticket = await uploadPayload(transport, name, source, options);
  const request = toBytes(JSON.stringify({ records: [{ ...record, payload: ticket }] }));
  // The payload is not in memory, so the request, which has its ticket, stands in for it.
  warnIfRecordsShareId({ key, headers, body: request });
  return request;
}

function fileNameHeaders(source: PayloadSource, { fileName }: PayloadRecordOptions, others: readonly PicoHeaderInput[]): PicoHeaderInput[] {
  if (fileName === null) return [];
  if (fileName !== undefined) {
    if (typeof fileName === "string" && fileName !== "" && toBytes(fileName, "fileName").length <= FILE_NAME_BYTES_MAX) {
      return [{ name: FILE_NAME_HEADER, value: fileName }];
    }
    throw invalidInput(`option fileName must be a string of 1 to ${FILE_NAME_BYTES_MAX} bytes, or null for no name`);
  }
  // In Bun, the name of a file on disk is its whole path.
  const own = source instanceof Blob && "name" in source && typeof source.name === "string" ? baseNameOf(source.name) : "";
  const isTaken = others.length === RECORD_HEADERS_MAX || others.some(({ name }) => name === FILE_NAME_HEADER);
  return own === "" || isTaken ? [] : [{ name: FILE_NAME_HEADER, value: own }];
}

/** Sends `request` with that body. Without a producer, it is retried only if it certainly had no effect. */
export function sendPayloadRecord(transport: Transport, request: HttpRequest, body: Uint8Array<ArrayBuffer>): Promise<HttpResponse> {
  const append = { ...request, headers: { ...request.headers, "content-type": PICO_JSON_BATCH_TYPE }, body };
  return transport.repeat(() => transport.attempt(append), request.signal);
}
