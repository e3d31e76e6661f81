/**
 * Chooses the format in which a reader requests pages. The binary one is faster, but only JSON shows whether a body that looks like
 * a claim check is one. So a reader starts with binary, and at the first such body requests that page again and stays with JSON.
 * The decoding of a record that looks as if it had a schema is only in JSON too.
 */

import { resemblesClaimCheck } from "../../domain/claim-check.ts";
import { utf8Decoder, utf8Encoder } from "../../lib/bytes.ts";
import { decodeBase64, encodeBase64 } from "../core/base64.ts";
import type { HttpResponse } from "../http/transport.ts";
import type { PicoPageOptions } from "./page.ts";
import type { PicoRecord } from "./records.ts";

/** Returns null if the text is not a stream's tag. */
export function streamIdOf(tag: string): number | null {
  const id = /:(\d+)$/.exec(utf8Decoder.decode(decodeBase64(tag)))?.[1];
  return id === undefined ? null : Number(id);
}

/** A stream's tag is `name:format:id` in base64. Programs store it, so it must not depend on the format that a reader has reached. */
export function toBinaryTag(jsonTag: string): string {
  return encodeBase64(utf8Encoder.encode(utf8Decoder.decode(decodeBase64(jsonTag)).replace(/:json:(\d+)$/, ":binary:$1")));
}

function mayHaveSchema({ key, headers, body }: PicoRecord): boolean {
  return startsLikeSchemaId(key) || startsLikeSchemaId(body) || headers.some(({ name }) => name.endsWith("_schema_id"));
}

function startsLikeSchemaId(bytes: Uint8Array | null): boolean {
  return bytes?.[0] === 0 || bytes?.[0] === 1;
}

type FormatParameters =
  | { readonly format: "json"; readonly decode: string | undefined }
  | { readonly format: "binary"; readonly event_times: "true" };

export class PageFormat<SomeRecord extends PicoRecord> {
  /** The parameter of requests for JSON. */
  readonly decode: "text" | "fields" | undefined;
  #isJson = false;

  constructor(
    private readonly readBinary: (body: Uint8Array) => SomeRecord[],
    private readonly readJson: (text: string) => SomeRecord[],
    { decode = false }: PicoPageOptions,
  ) {
    this.decode = decode === true ? "text" : decode || undefined;
  }

  async read(
    get: (parameters: FormatParameters) => Promise<HttpResponse>,
  ): Promise<{ readonly response: HttpResponse; readonly records: SomeRecord[] }> {
    const response = await (this.#isJson ? get({ format: "json", decode: this.decode }) : get({ format: "binary", event_times: "true" }));
    if (response.status === 204) return { response, records: [] };
    if (this.#isJson) return { response, records: this.readJson(utf8Decoder.decode(response.body)) };
    const records = this.readBinary(response.body);
    if (!records.some((record) => resemblesClaimCheck(record.body) || (this.decode !== undefined && mayHaveSchema(record))))
      return { response, records };
    this.#isJson = true;
    return this.read(get);
  }
}
