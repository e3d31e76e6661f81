/**
 * What the answers of a listener may hold in memory while their clients are slow to take them. Each request under way has
 * a share, by which pages are cut. One record always fits a page, however large it is, and a list is as long as was
 * asked for: what is larger than a share takes from a room that all such have in common, until it has left. Where
 * that is used up it is refused, and a stalled client's connection is cut by the idle timer, which gives its part back.
 */
import type { Server, UnderlyingSource } from "bun";
import { PicoError } from "../../lib/errors.ts";
import { MIB, PAGE_BYTES_DEFAULT, PAGE_BYTES_MAX } from "../../lib/limits.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import type { Exchange } from "./exchange.ts";

/** Pages that clients may be slow to take, about: with many requests under way each may ask for less, never for less than the default. */
export const PAGES_BYTES_MAX = 256 * MIB;
/** Answers of a listener that are larger than such a share, all together: single records, long lists. One always fits. */
export const LARGE_ANSWERS_BYTES_MAX = 256 * MIB;

/** Gives back what was taken; again, it does nothing. Null: nothing was taken, since it fits a share. */
export type GiveBack = (() => void) | null;

export class AnswerRoom {
  readonly #server: Pick<Server<unknown>, "pendingRequests">;
  readonly #bytesMax: number;
  #takenBytes = 0;
  /** What was taken until something that nobody tells of. */
  readonly #lent = new Set<{ readonly giveBack: () => void; readonly hasLeft: () => boolean }>();

  constructor(server: Pick<Server<unknown>, "pendingRequests">, bytesMax = LARGE_ANSWERS_BYTES_MAX) {
    this.#server = server;
    this.#bytesMax = bytesMax;
  }

  /** What one request may hold without taking anything: the fewer, the more are under way. */
  get shareBytes(): number {
    const share = Math.floor(PAGES_BYTES_MAX / Math.max(this.#server.pendingRequests, 1));
    return Math.min(Math.max(share, PAGE_BYTES_DEFAULT), PAGE_BYTES_MAX);
  }

  /** Throws `unavailable` where `take` would: asked before the work of encoding. */
  check(bytes: number): void {
    if (this.#isShare(bytes)) return;
    this.#collect();
    if (this.#takenBytes === 0 || this.#takenBytes + bytes <= this.#bytesMax) return;
    throw new PicoError(
      "unavailable",
      `${this.#takenBytes} bytes of large answers wait for their clients, and with ${bytes} more the limit of ${this.#bytesMax} is passed; try again`,
      { retryAfterSeconds: 1 },
    );
  }

  /** For something of `bytes`, which fits whatever its size where nothing else is there. Throws `unavailable`. */
  take(bytes: number): GiveBack {
    this.check(bytes);
    return this.takeRegardless(bytes);
  }

  /** As `take`, but never rejects. For a page that fit its share when it was read, in a response that has already begun. */
  takeRegardless(bytes: number): GiveBack {
    if (this.#isShare(bytes)) return null;
    this.#takenBytes += bytes;
    let isTaken = true;
    return () => {
      if (isTaken) this.#takenBytes -= bytes;
      isTaken = false;
    };
  }

  /** As `take`, for what gives nothing back by itself: `hasLeft` is asked when room is wanted. */
  takeUntil(bytes: number, hasLeft: () => boolean): void {
    const giveBack = this.take(bytes);
    if (giveBack !== null) this.#lent.add({ giveBack, hasLeft });
  }

  #collect(): void {
    for (const loan of this.#lent) {
      if (!loan.hasLeft()) continue;
      loan.giveBack();
      this.#lent.delete(loan);
    }
  }

  #isShare(bytes: number): boolean {
    return bytes <= PAGE_BYTES_DEFAULT || bytes <= this.shareBytes;
  }
}

/**
 * A body of which the next chunk is pulled only when the socket has taken the one before, so that a pull gives back what that
 * took. With the platform's default it is pulled ahead, while the runtime keeps in memory what a slow client has not taken.
 */
export function pacedBody(source: UnderlyingSource<Uint8Array>): ReadableStream<Uint8Array> {
  return new ReadableStream(source, { highWaterMark: 0 });
}

const rooms = new WeakMap<Server<unknown>, AnswerRoom>();

/** The room of the listener that a request came to. */
export function roomOf({ server }: Pick<Exchange, "server">): AnswerRoom {
  if (server === null) return new AnswerRoom({ pendingRequests: 1 });
  const known = rooms.get(server);
  if (known !== undefined) return known;
  const room = new AnswerRoom(server);
  rooms.set(server, room);
  return room;
}

/** Calls `respond` with a body that may still be encoding. Meanwhile its page of `bytes` takes room. */
export function respondWhenEncoded<T>(
  exchange: Exchange,
  bytes: number,
  encode: () => MaybePromise<T>,
  respond: (body: T) => Response,
): MaybePromise<Response> {
  const giveBack = roomOf(exchange).take(bytes);
  let body: MaybePromise<T> | undefined;
  try {
    body = encode();
  } finally {
    if (!(body instanceof Promise)) giveBack?.();
  }
  return body instanceof Promise ? body.finally(giveBack).then(respond) : respond(body);
}

/** For a body that is answered whole: takes room until it has left. Throws `unavailable`. */
export function takeRoom(exchange: Exchange, bytes: number): void {
  if (bytes <= PAGE_BYTES_DEFAULT) return;
  const { request, server } = exchange;
  // The runtime knows where a request came from for as long as any of its answer is left.
  roomOf(exchange).takeUntil(bytes, () => !server?.requestIP(request));
}
