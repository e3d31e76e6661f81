/**
 * Detects that a stream was deleted and recreated under the same name. A position in the previous incarnation looks valid in the
 * new one, so resuming there would mix the records of both. A page's `ETag` starts with the server's id for the stream, which
 * reveals the change. A live response without an `ETag` has that id in a header of its own.
 */

import { STREAM_TAG_HEADER } from "../../../wire/header-names.ts";
import { StreamError } from "../errors/stream-error.ts";

/** `"<stream>:<from>:<next>"`, with `:c` appended at the end of a closed stream. Both protocols use this format. */
const PAGE_TAG = /^(?:W\/)?"([^":]+):[^":]+:[^":]+(?::c)?"$/;

/** The incarnation that a series of reads belongs to: the given one, or else the first that a page reports. */
export class StreamIdentity {
  readonly #name: string;
  #tag: string | null;

  constructor(name: string, tag: string | null) {
    this.#name = name;
    this.#tag = tag;
  }

  /** Null until a response has reported the tag. */
  get tag(): string | null {
    return this.#tag;
  }

  /** Like `note`, for an event stream, which it closes before it throws. */
  noteEvents(response: { readonly headers: Headers; close(): void }, normalize?: (tag: string) => string): void {
    try {
      this.note(response.headers, normalize);
    } catch (error) {
      response.close();
      throw error;
    }
  }

  /** Records the tag of a response. Throws `gone` if it belongs to another incarnation. */
  note(headers: Headers, normalize: (tag: string) => string = (tag) => tag): void {
    const found = PAGE_TAG.exec(headers.get("etag") ?? "")?.[1] ?? headers.get(STREAM_TAG_HEADER);
    if (found === null) return;
    const reported = normalize(found);
    this.#tag ??= reported;
    if (reported === this.#tag) return;
    throw new StreamError(
      "gone",
      `stream ${this.#name} was deleted and recreated since the last read; the new stream has different records`,
    );
  }
}
