/** Encodes the pages of one Durable Streams event stream: a `data` event, then a `control` event. Both have the next offset as id. */

import type { WorkQueue } from "../../../lib/async/work-queue.ts";
import { concatBytes, EMPTY_BYTES, utf8Encoder } from "../../../lib/bytes.ts";
import { mimeOf } from "../../../lib/mime.ts";
import type { ReadPage } from "../../../services/streams/stream-service.ts";
import { base64Chunks, type Chunks, joinParts } from "../codec/chunks.ts";
import { PageCache } from "../codec/page-encoding.ts";
import { sseEventChunksIdLast } from "../codec/sse-encoder.ts";
import { type CarriedText, resumeText, startsInsideCharacter } from "../codec/text-carry.ts";
import type { PageEvents } from "../live/live-pages.ts";
import { formatOffset } from "../server/durable-streams-offset.ts";
import { dataParts, isText, prepareDataParts } from "./page.ts";

/** The last encoding of a page. Readers at the tail nearly always need the same one. */
interface SharedEvents {
  /** The encoding and the carry for which `data` and `nextCarry` were made. */
  variant: string | null;
  data: Uint8Array;
  nextCarry: Uint8Array;
  cursor: bigint | null;
  /** `data` and the control event for `cursor`. */
  chunk: Uint8Array;
}

const sharedEvents = new PageCache<SharedEvents>(() => ({
  variant: null,
  data: EMPTY_BYTES,
  nextCarry: EMPTY_BYTES,
  cursor: null,
  chunk: EMPTY_BYTES,
}));

export interface DurableStreamsEventsOptions {
  readonly first: ReadPage;
  readonly carry: Uint8Array;
  readonly cursor: () => bigint;
  readonly work: WorkQueue;
  /**
   * The client may have the first bytes of a character from a catch-up read, and it honours `Stream-SSE-Data-Encoding`. The remaining
   * bytes cannot travel as text, so a text stream that starts with them is sent in base64.
   */
  readonly mayHoldPartialCharacter: boolean;
}

export class DurableStreamsEvents implements PageEvents {
  readonly isBase64: boolean;
  readonly #isText: boolean;
  readonly #contentType: string;
  readonly #cursor: () => bigint;
  readonly #work: WorkQueue;
  #carry: Uint8Array;
  /** No byte has been sent yet, and the first one may turn out to need base64. */
  #isEncodingUnconfirmed: boolean;

  constructor({ first, carry, cursor, work, mayHoldPartialCharacter }: DurableStreamsEventsOptions) {
    this.#contentType = first.info.settings.contentType;
    const mime = mimeOf(this.#contentType);
    const mayNeedBase64 = mayHoldPartialCharacter && carry.length === 0 && isText(first);
    this.isBase64 =
      (!mime.startsWith("text/") && mime !== "application/json") || (mayNeedBase64 && startsInsideCharacter(dataParts(first)));
    this.#isText = !this.isBase64 && isText(first);
    this.#isEncodingUnconfirmed = mayNeedBase64 && this.#isText;
    this.#carry = carry;
    this.#cursor = cursor;
    this.#work = work;
  }

  /** The encoding is announced in a header, so changing it, or the content type that decides it, takes a new response. */
  needsNewResponse(page: ReadPage): boolean {
    if (page.info.settings.contentType !== this.#contentType) return true;
    return this.#isEncodingUnconfirmed && startsInsideCharacter(dataParts(page));
  }

  encode(page: ReadPage): Uint8Array {
    const events = this.#shared(page);
    const cursor = this.#cursor();
    if (events.cursor !== cursor) {
      events.chunk = concatBytes([events.data, controlEvent(page, events.nextCarry, cursor)]);
      events.cursor = cursor;
    }
    return events.chunk;
  }

  prepare(page: ReadPage): Promise<number> {
    return prepareDataParts(this.#work, page);
  }

  chunks(page: ReadPage): Chunks {
    // Not deferred with the chunks, because `onSent` changes the carry.
    return this.#eventChunks(page, this.#payload(page));
  }

  *#eventChunks(page: ReadPage, payload: CarriedText): Chunks {
    yield* this.#dataEvent(page, payload);
    yield controlEvent(page, payload.carry, this.#cursor());
  }

  onSent(page: ReadPage): void {
    if (!this.#isText) return;
    if (page.sizeBytes > 0) this.#isEncodingUnconfirmed = false;
    const events = sharedEvents.get(page);
    this.#carry = events.variant === this.#variant() ? events.nextCarry : this.#payload(page).carry;
  }

  #variant(): string {
    return this.isBase64 ? "base64" : this.#carry.length === 0 ? "" : this.#carry.toHex();
  }

  #shared(page: ReadPage): SharedEvents {
    const events = sharedEvents.get(page);
    const variant = this.#variant();
    if (events.variant === variant) return events;
    const { parts, carry } = this.#payload(page);
    // Each part has a fixed cost in the encoder, and at the tail there is one for every append.
    const data = concatBytes([...this.#dataEvent(page, { parts: [joinParts(parts)], carry })]);
    return Object.assign(events, { variant, data, nextCarry: carry, cursor: null });
  }

  #payload(page: ReadPage): CarriedText {
    const parts = page.recordCount === 0 ? [] : dataParts(page);
    return this.#isText ? resumeText(this.#carry, parts, page.isEnd) : { parts, carry: EMPTY_BYTES };
  }

  #dataEvent(page: ReadPage, { parts, carry }: CarriedText): Chunks {
    if (parts.every((part) => part.length === 0)) return [];
    return sseEventChunksIdLast("data", formatOffset(page.next, carry), this.isBase64 ? base64Chunks(parts) : parts);
  }
}

function controlEvent(page: ReadPage, carry: Uint8Array, cursor: bigint): Uint8Array {
  const offset = formatOffset(page.next, carry);
  const state = page.isEnd
    ? `"upToDate":true,"streamClosed":true`
    : `"streamCursor":"${cursor}"${page.isUpToDate ? ',"upToDate":true' : ""}`;
  return utf8Encoder.encode(`event: control\ndata:{"streamNextOffset":"${offset}",${state}}\nid: ${offset}\n\n`);
}
