/**
 * The pages of an event stream, one at a time: what is there, then waits for more. Ends when the stream is
 * closed and drained, deleted, or moved away; the data that came with a close is sent before the close is told.
 */
import { ByteWriter } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import { PAGE_BYTES_MAX } from "../../lib/limits.ts";
import type { MaybePromise, ReadPage, ReadRequest, StreamService, Waiter, WaitOutcome } from "../../streams/stream-service.ts";
import { forEachPiece, type Pieces } from "../codec/chunks.ts";
import { takeTurn, type WorkQueue } from "../codec/work-queue.ts";
import type { EventSource, NextChunk, TakeRoom } from "./live-reads.ts";

/** How a protocol writes a page as events. */
export interface PageEvents {
  /** What those who tail a stream share: it stays in memory as long as the page. */
  encode(page: ReadPage): Uint8Array;
  /** The same for a page above `PAGE_BYTES_MAX`, which is one record: made anew for each walk. */
  pieces(page: ReadPage): Pieces;
  /** Called before `pieces`, for work that takes too long to do at once. */
  prepare?(page: ReadPage): Promise<void>;
  /** True ends the response before `page`, and the client reconnects. */
  needsNewResponse?(page: ReadPage): boolean;
  /** Called once per page, after its last encoding. */
  onSent?(page: ReadPage): void;
}

export interface PageSourceParts {
  readonly service: StreamService;
  readonly clock: Clock;
  /** Paces readers that are catching up, so that they do not hold up appends. @default no pacing */
  readonly work?: WorkQueue;
}

/**
 * `first` is the page that `request` was answered with, and `firstBytes` what its events take, where that was measured. An empty page is
 * sent too: it says where the reader stands.
 */
export function makePageSource(
  parts: PageSourceParts,
  first: ReadPage,
  request: ReadRequest,
  events: PageEvents,
  firstBytes = 0,
): EventSource {
  return new PageSource(parts, first, request, events, firstBytes);
}

/** Bytes of a page's events. Those of a large page are not in memory meanwhile. */
export async function measureEvents(events: PageEvents, page: ReadPage, clock: Clock): Promise<number> {
  if (!isLarge(page)) return events.encode(page).length;
  await events.prepare?.(page);
  let sizeBytes = 0;
  await forEachPiece(events.pieces(page), clock, (piece) => {
    sizeBytes += piece.length;
  });
  return sizeBytes;
}

function isLarge(page: ReadPage): boolean {
  return page.sizeBytes > PAGE_BYTES_MAX;
}

class PageSource implements EventSource, Waiter {
  /** Until it is asked for. */
  #first: ReadPage | null;
  /** Of the last page that was sent, which is not kept itself: it may hold a large record. */
  #next: number;
  #isUpToDate = false;
  #isEnd = false;
  readonly #streamId: number;
  /** What the events of the page at `#next` take, once they were measured; else 0. */
  #eventsBytes: number;
  /** Room that was asked for in vain, for that page; else 0. */
  #refusedBytes = 0;
  /** Woken: there is something to read. */
  #isWoken = false;
  /** The stream that was followed is not here any more. */
  #isGone = false;
  #wakeReader: () => void = () => {};

  constructor(
    private readonly parts: PageSourceParts,
    first: ReadPage,
    private readonly request: ReadRequest,
    private readonly events: PageEvents,
    firstBytes: number,
  ) {
    this.#first = first;
    this.#next = first.from;
    this.#streamId = first.info.streamId;
    this.#eventsBytes = firstBytes;
  }

  get offset(): number {
    return this.#next;
  }

  wake(outcome: WaitOutcome): void {
    this.#isWoken = true;
    this.#isGone = outcome === "deleted" || outcome === "moved";
    this.#wakeReader();
  }

  next(wake: () => void, takeRoom: TakeRoom): MaybePromise<NextChunk> {
    this.#wakeReader = wake;
    const { work } = this.parts;
    const isCatchingUp = work !== undefined && this.#first === null && !this.#isUpToDate;
    return isCatchingUp ? takeTurn(work).then(() => this.#nextChunk(takeRoom)) : this.#nextChunk(takeRoom);
  }

  #nextChunk(takeRoom: TakeRoom): MaybePromise<NextChunk> {
    const page = this.#refusedBytes > 0 ? this.#findAgain(takeRoom) : this.#find();
    return page instanceof Promise ? page.then((found) => this.#encode(found, takeRoom)) : this.#encode(page, takeRoom);
  }

  stopWaiting(): void {
    this.parts.service.unpark(this.#streamId, this);
  }

  /**
   * The page for which there was no room. As long as there is none it is not read: a look at the tail keeps the stream alive for its
   * reader, and tells where it has gone.
   */
  #findAgain(takeRoom: TakeRoom): MaybePromise<ReadPage | "wait" | null> {
    const find = (tail: ReadPage | null) => {
      if (tail === null) return null;
      this.#take(this.#refusedBytes, takeRoom);
      return this.#find();
    };
    const tail = this.#read("tail");
    return tail instanceof Promise ? tail.then(find) : find(tail);
  }

  #find(): MaybePromise<ReadPage | "wait" | null> {
    const first = this.#first;
    this.#first = null;
    if (first !== null) return first;
    if (this.#isEnd || this.#isGone) return null;
    if (this.#isUpToDate && !this.#isWoken) {
      const isParked = orEnd(() => this.parts.service.park(this.#streamId, this));
      if (isParked !== false) return isParked === null ? null : "wait";
    }
    this.#isWoken = false;
    const page = this.#read(this.#next);
    return page instanceof Promise ? page.then((ready) => this.#check(ready)) : this.#check(page);
  }

  #read(from: ReadRequest["from"]): MaybePromise<ReadPage | null> {
    const ours = (page: ReadPage | null) => (page?.info.streamId === this.#streamId ? page : null);
    const page = orEnd(() => this.parts.service.read({ ...this.request, from }));
    return page instanceof Promise ? page.then(ours) : ours(page);
  }

  /** A page that is worth nothing is followed by a wait, or by another look. */
  #check(page: ReadPage | null): MaybePromise<ReadPage | "wait" | null> {
    if (page === null || page.next > page.from || page.isEnd) return page;
    this.#note(page);
    return this.#find();
  }

  /** Where there is no room for a page, the position stays before it. */
  #encode(page: ReadPage | "wait" | null, takeRoom: TakeRoom): MaybePromise<NextChunk> {
    if (page === null || page === "wait") return page;
    if (this.events.needsNewResponse?.(page)) return null;
    if (isLarge(page)) return this.#encodeLarge(page, takeRoom);
    const chunk = this.events.encode(page);
    this.#take(chunk.length, takeRoom);
    this.events.onSent?.(page);
    this.#note(page);
    return chunk;
  }

  async #encodeLarge(page: ReadPage, takeRoom: TakeRoom): Promise<Uint8Array> {
    const { events, parts } = this;
    if (this.#eventsBytes === 0) {
      // As it is stored, to begin with: so only few are measured at a time, and hold their records meanwhile.
      this.#take(page.sizeBytes, takeRoom);
      this.#eventsBytes = await measureEvents(events, page, parts.clock);
    }
    this.#take(this.#eventsBytes, takeRoom);
    await events.prepare?.(page);
    const chunk = new ByteWriter(this.#eventsBytes);
    await forEachPiece(events.pieces(page), parts.clock, (piece) => chunk.bytes(piece));
    events.onSent?.(page);
    this.#note(page);
    return chunk.written();
  }

  #take(bytes: number, takeRoom: TakeRoom): void {
    this.#refusedBytes = bytes;
    takeRoom(bytes);
    this.#refusedBytes = 0;
  }

  #note({ next, isUpToDate, isEnd }: ReadPage): void {
    this.#next = next;
    this.#isUpToDate = isUpToDate;
    this.#isEnd = isEnd;
    this.#eventsBytes = 0;
  }
}

/** null: the stream went away, or this node may not serve it now. The client asks again and is told. */
function orEnd<Answer>(ask: () => MaybePromise<Answer>): MaybePromise<Answer | null> {
  try {
    const answer = ask();
    return answer instanceof Promise ? answer.catch(endOrThrow) : answer;
  } catch (error) {
    return endOrThrow(error);
  }
}

function endOrThrow(error: unknown): null {
  if (isPicoError(error) && error.code !== "corrupt") return null;
  throw error;
}
