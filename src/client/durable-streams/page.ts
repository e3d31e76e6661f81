/** A page of a Durable Streams stream: bytes, or the JSON values of a JSON stream. */
import { isJsonMime, mimeOf } from "../../lib/encoding/mime.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { Page } from "../core/stream/stream-handle.ts";
import { parseJson } from "../core/values.ts";

/** One page of a Durable Streams read. Get its content from `bytes`, `text()` or `json()`, and pass `next` as `from` to continue. */
export class DurablePage implements Page<string> {
  /** @internal */
  constructor(
    /** The appended bytes, concatenated. For a JSON stream, a JSON array of the values. */
    readonly bytes: Uint8Array,
    /** The stream's content type. */
    readonly contentType: string,
    /** The offset token after this page. Tokens of one stream can be compared as strings. */
    readonly next: string,
    readonly isUpToDate: boolean,
    readonly isEnd: boolean,
    /** Distinguishes this stream from a later one with the same name. Null if no response has reported it yet. */
    readonly streamTag: string | null,
  ) {}

  /** Decodes the bytes as UTF-8, replacing invalid ones with U+FFFD. A page boundary may split a character. */
  text(): string {
    return new TextDecoder("utf-8", { ignoreBOM: true }).decode(this.bytes);
  }

  /** Returns the values of a JSON stream, in order. Throws `unsupported` for other streams. */
  json(): unknown[] {
    if (!isJsonType(this.contentType)) throw new StreamError("unsupported", `a stream of ${this.contentType} holds no JSON values`);
    if (this.bytes.length === 0) return [];
    const values = parseJson(this.text());
    return Array.isArray(values) ? values : [values];
  }
}

export function isJsonType(contentType: string): boolean {
  return isJsonMime(mimeOf(contentType));
}
