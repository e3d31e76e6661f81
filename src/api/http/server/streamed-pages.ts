/**
 * A response body that spans many pages. Each page is read when the client has taken the previous one, so a slow client holds
 * one page in memory. Any failure aborts the response, so a partial body is never mistaken for a complete one.
 *
 * The stream may move to another node, or this node may stop, before the body is complete. Its records are uploaded first and never
 * change, so the rest then comes from data objects.
 */

import type { Release, ResponseBudget } from "../../../domain/memory/response-budget.ts";
import { assert } from "../../../lib/assert.ts";
import type { Steps, WorkQueue } from "../../../lib/async/work-queue.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import type { ReadPage, ReadRequest, StreamService } from "../../../services/streams/stream-service.ts";
import { type Chunks, joinParts, type NextPiece, piecesOf } from "../codec/chunks.ts";
import { isOversized, runEncoder } from "../codec/page-encoding.ts";
import { breakOff } from "./broken-body.ts";
import { pacedBody } from "./response-budget.ts";

export type PageService = Pick<StreamService, "read">;

export interface PageSources {
  readonly service: PageService;
  /** Reads data objects, once `service` no longer has the stream. */
  readonly committed: PageService;
  readonly work: WorkQueue;
}

export interface PagedRead {
  /** The first page, which has been read already. */
  readonly page: ReadPage;
  /** The offset at which the response ends. */
  readonly last: number;
}

/** Encodes the next part of the body. Called once per page, in order. An array counts against the budget; lazy chunks hold only the page. */
export type EncodePart = (page: ReadPage, isLast: boolean) => Steps<Chunks>;

/** Larger pages are not faster, and many readers at once would exhaust the budget. */
const STREAMED_PAGE_BYTES_MAX = 512 * KIB;

export function streamedPageBytes(budget: ResponseBudget): number {
  return Math.min(budget.shareBytes, STREAMED_PAGE_BYTES_MAX);
}

/** Aborts the body if a large record does not fit into `budget`. */
export function streamPages(
  sources: PageSources,
  { page, last }: PagedRead,
  encode: EncodePart,
  budget: ResponseBudget,
): ReadableStream<Uint8Array> {
  assert(page.next > page.from && page.next <= last, "the first page advances and does not pass the end");
  // The callbacks must not capture `page`: it would stay in memory until the last byte is sent.
  const { name, streamId } = page.info;
  let current: ReadPage | null = page;
  let next = page.from;
  /** Releases the memory of the previous part, which has been sent when the next one is pulled. */
  let release: Release = null;
  /** The rest of an oversized page. */
  let nextPiece: NextPiece | null = null;
  let isCancelled = false;

  async function nextPart(): Promise<Uint8Array | null> {
    const piece = nextPiece === null ? null : await nextPiece();
    if (piece !== null) return piece;
    nextPiece = null;
    release?.();
    if (next >= last || isCancelled) return null;
    const read =
      current ??
      (await readNextPage(sources, streamId, { name, from: next, end: last, recordsMax: 0, bytesMax: streamedPageBytes(budget) }));
    current = null;
    // A page of several records was cut to the share, which may have shrunk since. Only a single record can be of any size.
    const reserve = read.recordCount > 1 ? budget.reserveRegardless.bind(budget) : budget.reserve.bind(budget);
    release = reserve(read.sizeBytes);
    next = read.next;
    const chunks = await runEncoder(sources.work, read, encode(read, next >= last));
    if (Array.isArray(chunks)) {
      release?.();
      release = reserve(chunks.reduce((sum, { length }) => sum + length, 0));
    }
    if (!isOversized(read)) {
      const part = joinParts([...chunks]);
      // A page that lies in a gap may have nothing to send.
      return part.length === 0 && read.recordCount === 0 ? nextPart() : part;
    }
    nextPiece = piecesOf(sources.work, chunks);
    return nextPart();
  }

  return pacedBody({
    async pull(controller) {
      try {
        const part = await nextPart();
        if (isCancelled) release?.();
        else if (part === null) controller.close();
        else controller.enqueue(part);
      } catch (error) {
        release?.();
        breakOff(controller, error);
      }
    },
    cancel() {
      isCancelled = true;
      release?.();
    },
  });
}

/** Reads a page below the tail. Throws `not_found` if the name now belongs to another stream. */
export async function readNextPage(
  sources: PageSources,
  streamId: number,
  request: ReadRequest & { readonly from: number },
): Promise<ReadPage> {
  const page = await readAnywhere(sources, request);
  if (page.info.streamId !== streamId) throw new PicoError("not_found", "the stream was deleted while it was read");
  assert(page.next > request.from, "a page below the tail advances");
  return page;
}

async function readAnywhere({ service, committed }: PageSources, request: ReadRequest & { readonly from: number }): Promise<ReadPage> {
  try {
    return await service.read(request);
  } catch (error) {
    if (!isPicoError(error, "unavailable")) throw error;
    const page = await committed.read(request);
    // The records are not uploaded yet, so the owner is only unreachable.
    if (page.next === request.from) throw error;
    return page;
  }
}
