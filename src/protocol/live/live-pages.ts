/**
 * Supplies the pages of an event stream one at a time: first the existing records, then new ones as they arrive. Ends when the
 * stream is closed and drained, deleted, or moved to another node. Records appended with a close are sent before the close is
 * reported.
 */
import { ByteWriter } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import { PAGE_BYTES_MAX } from "../../lib/limits.ts";
import type { MaybePromise, ReadPage, ReadRequest, StreamService, Waiter, WaitOutcome } from "../../streams/stream-service.ts";
import { type Chunks, forEachChunk } from "../codec/chunks.ts";
import { takeTurn, type WorkQueue } from "../codec/work-queue.ts";
import type { EventSource, NextChunk, ReserveBytes } from "./live-reads.ts";

/** How a protocol writes a page as events. */
export interface PageEvents {
  /** Encodes a page for all readers at the tail. The result stays in memory as long as the page. */
  encode(page: ReadPage): Uint8Array;
  /** Encodes a page above `PAGE_BYTES_MAX`, which has a single record, in chunks. The result is not cached. */
  chunks(page: ReadPage): Chunks;
  /** Called before `chunks`, for work that takes too long to do synchronously. */
  prepare?(page: ReadPage): Promise<void>;
  /** True ends the response before `page`, and the client reconnects. */
  needsNewResponse?(page: ReadPage): boolean;
  /** Called once per page, after its last encoding. */
  onSent?(page: ReadPage): void;
}

export interface PageSourceDeps {
  readonly service: StreamService;
  readonly clock: Clock;
  /** Paces readers that are catching up, so that they do not hold up appends. @default no pacing */
  readonly work?: WorkQueue;
}

/**
 * `first` is the result of `request`, and `firstBytes` is the size of its events, if already measured. It is sent even if it is
 * empty, because it reports the reader's position.
 */
export function makePageSource(
  deps: PageSourceDeps,
  first: ReadPage,
  request: ReadRequest,
  events: PageEvents,
  firstBytes = 0,
): EventSource {
  return new PageSource(deps, first, request, events, firstBytes);
}

/** Returns the encoded size of a page's events. A large page is measured without holding its encoding in memory. */
export async function measureEvents(events: PageEvents, page: ReadPage, clock: Clock): Promise<number> {
  if (!isLarge(page)) return events.encode(page).length;
  await events.prepare?.(page);
  let sizeBytes = 0;
  await forEachChunk(events.chunks(page), clock, (part) => {
    sizeBytes += part.length;
  });
  return sizeBytes;
}

function isLarge(page: ReadPage): boolean {
  return page.sizeBytes > PAGE_BYTES_MAX;
}

class PageSource implements EventSource, Waiter {
  /** The first page, until it is consumed. */
  #first: ReadPage | null;
  /** The position after the last page sent. The page itself is not retained, because it may hold a large record. */
  #next: number;
  #isUpToDate = false;
  #isEnd = false;
  readonly #streamId: number;
  /** The encoded size of the page at `#next`, or 0 if it has not been measured. */
  #eventsBytes: number;
  /** The size of the failed reservation for that page, or 0 if none failed. */
  #rejectedBytes = 0;
  /** True after a wake-up, until the next read. */
  #isWoken = false;
  /** True once the stream has been deleted or has moved to another node. */
  #isGone = false;
  #wakeReader: () => void = () => {};

  constructor(
    private readonly deps: PageSourceDeps,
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

  next(wake: () => void, reserve: ReserveBytes): MaybePromise<NextChunk> {
    this.#wakeReader = wake;
    const { work } = this.deps;
    const isCatchingUp = work !== undefined && this.#first === null && !this.#isUpToDate;
    return isCatchingUp ? takeTurn(work).then(() => this.#nextChunk(reserve)) : this.#nextChunk(reserve);
  }

  #nextChunk(reserve: ReserveBytes): MaybePromise<NextChunk> {
    const page = this.#rejectedBytes > 0 ? this.#findAgain(reserve) : this.#find();
    return page instanceof Promise ? page.then((found) => this.#encode(found, reserve)) : this.#encode(page, reserve);
  }

  stopWaiting(): void {
    this.deps.service.unpark(this.#streamId, this);
  }

  /**
   * Retries the page that did not fit the budget, but reads it only after the reservation succeeds. Until then, reading the
   * tail renews the stream's TTL and detects a delete or a move.
   */
  #findAgain(reserve: ReserveBytes): MaybePromise<ReadPage | "wait" | null> {
    const find = (tail: ReadPage | null) => {
      if (tail === null) return null;
      this.#reserve(this.#rejectedBytes, reserve);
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
      const isParked = orEnd(() => this.deps.service.park(this.#streamId, this));
      if (isParked !== false) return isParked === null ? null : "wait";
    }
    this.#isWoken = false;
    const page = this.#read(this.#next);
    return page instanceof Promise ? page.then((ready) => this.#check(ready)) : this.#check(page);
  }

  #read(from: ReadRequest["from"]): MaybePromise<ReadPage | null> {
    const ours = (page: ReadPage | null) => (page?.info.streamId === this.#streamId ? page : null);
    const page = orEnd(() => this.deps.service.read({ ...this.request, from }));
    return page instanceof Promise ? page.then(ours) : ours(page);
  }

  /** Skips an empty page of an open stream, and then waits or reads again. */
  #check(page: ReadPage | null): MaybePromise<ReadPage | "wait" | null> {
    if (page === null || page.next > page.from || page.isEnd) return page;
    this.#advance(page);
    return this.#find();
  }

  /** If the page does not fit the budget, the position does not advance. */
  #encode(page: ReadPage | "wait" | null, reserve: ReserveBytes): MaybePromise<NextChunk> {
    if (page === null || page === "wait") return page;
    if (this.events.needsNewResponse?.(page)) return null;
    if (isLarge(page)) return this.#encodeLarge(page, reserve);
    const chunk = this.events.encode(page);
    this.#reserve(chunk.length, reserve);
    this.events.onSent?.(page);
    this.#advance(page);
    return chunk;
  }

  async #encodeLarge(page: ReadPage, reserve: ReserveBytes): Promise<Uint8Array> {
    const { events, deps } = this;
    if (this.#eventsBytes === 0) {
      // Reserve the stored size first. That limits how many large records are held in memory while they are measured.
      this.#reserve(page.sizeBytes, reserve);
      this.#eventsBytes = await measureEvents(events, page, deps.clock);
    }
    this.#reserve(this.#eventsBytes, reserve);
    await events.prepare?.(page);
    const chunk = new ByteWriter(this.#eventsBytes);
    await forEachChunk(events.chunks(page), deps.clock, (part) => chunk.bytes(part));
    events.onSent?.(page);
    this.#advance(page);
    return chunk.written();
  }

  #reserve(bytes: number, reserve: ReserveBytes): void {
    this.#rejectedBytes = bytes;
    reserve(bytes);
    this.#rejectedBytes = 0;
  }

  #advance({ next, isUpToDate, isEnd }: ReadPage): void {
    this.#next = next;
    this.#isUpToDate = isUpToDate;
    this.#isEnd = isEnd;
    this.#eventsBytes = 0;
  }
}

/** Returns null if the stream is gone or this node cannot serve it now. The client gets the error when it reconnects. */
function orEnd<T>(run: () => MaybePromise<T>): MaybePromise<T | null> {
  try {
    const result = run();
    return result instanceof Promise ? result.catch(endOrThrow) : result;
  } catch (error) {
    return endOrThrow(error);
  }
}

function endOrThrow(error: unknown): null {
  if (isPicoError(error) && error.code !== "corrupt") return null;
  throw error;
}
