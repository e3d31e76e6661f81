/** Encodes the pages of a stream as server-sent events: a `data` event, then a `control` event. Both have the id to resume with. */

import { runInline } from "../../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import type { ReadPage } from "../../../services/streams/stream-service.ts";
import { eventTagOf } from "../../../wire/event-id.ts";
import type { Chunks } from "../codec/chunks.ts";
import { encodePicoJsonPage, PageCache, picoJsonChunks } from "../codec/page-encoding.ts";
import { encodeSseEvent, sseEventChunks, sseEventText, sseFrame } from "../codec/sse-encoder.ts";
import type { PageEvents } from "../live/live-pages.ts";
import { skippedCountOf } from "./page.ts";

interface PicoEvents extends PageEvents {
  /** `json` replaces the page's own encoding. */
  chunks(page: ReadPage, json?: Chunks): Chunks;
}

/** The events of a page, with their id, are encoded once for all readers at the tail. */
const shared = new PageCache((page) => encodeEvents(page, idOf(page)));

export const PICO_EVENTS: PicoEvents = { encode: (page) => shared.get(page), chunks: (page, json) => eventChunks(page, idOf(page), json) };

function idOf(page: ReadPage): string {
  return page.next + eventTagOf(page.info.streamId);
}

function encodeEvents(page: ReadPage, id: string): Uint8Array {
  if (page.recordCount === 0) return utf8Encoder.encode(controlEvent(page, id));
  const json = utf8Encoder.encode(runInline(encodePicoJsonPage(page)));
  return encodeSseEvent(sseFrame("data", id), [json], controlEvent(page, id));
}

function* eventChunks(page: ReadPage, id: string, json: Chunks = picoJsonChunks(page)): Chunks {
  yield* sseEventChunks(sseFrame("data", id), json);
  yield utf8Encoder.encode(controlEvent(page, id));
}

function controlEvent(page: ReadPage, id: string): string {
  const closed = page.isEnd ? ',"closed":true' : "";
  const skippedCount = skippedCountOf(page);
  const skipped = skippedCount > 0 ? `"skipped":${skippedCount},` : "";
  const control = `{"next_seq":${page.next},${skipped}"up_to_date":${page.isUpToDate}${closed}}`;
  return sseEventText(sseFrame("control", id), control);
}
