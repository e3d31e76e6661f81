/**
 * The live reads of a listener: long polls and event streams. Each ends by itself (data, time-out, the
 * client leaves); at a graceful stop all are ended cleanly. Nothing is queued for a reader: an event
 * stream makes its next chunk only when the one before has left for the client, so a stalled reader costs
 * its position and nothing else. Where there is no room for a large chunk the stream waits: readers may take streams that end
 * soon, time and again, for the end.
 *
 * Those that were woken are served in turn, some in each turn of the event loop. A record for very many
 * readers so delays no append, and those who are served last get what was appended meanwhile along with it.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import { SSE_HEARTBEAT_MS } from "../../lib/limits.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { SSE_COMMENT } from "../codec/sse-encoder.ts";
import type { LiveReadObserver } from "../http/request-stats.ts";
import { type AnswerRoom, type GiveBack, pacedBody } from "../http/response-budget.ts";

/** An event stream that finds no room for its next page looks again after this. */
export const ANSWER_ROOM_RETRY_MS = 1000;
/** Live reads of a listener that are served in one turn of the event loop; what came in meanwhile goes before the others. */
export const LIVE_READS_PER_TURN = 32;

/**
 * Whole events, data together with the control event behind it: between two chunks a node that forwards the stream may end it.
 * null: the stream ends. `wait`: there is none yet.
 */
export type NextChunk = Uint8Array | null | "wait";

/**
 * Sees to it that so much room is taken for a chunk, until that has left. Throws `unavailable` where there is none: the source lets that
 * pass and stays where it is, and is asked again in a while.
 */
export type TakeRoom = (bytes: number) => void;

/** Makes the chunks of one event stream. */
export interface EventSource {
  /**
   * The next chunk, for which it takes room once it knows the size. Behind a `wait`, `wake` is called once as soon as it is worth asking
   * again. Throws or rejects to break the answer off.
   */
  next(wake: () => void, takeRoom: TakeRoom): MaybePromise<NextChunk>;
  /** Takes a `wait` back: `wake` is not called any more. */
  stopWaiting(): void;
}

export interface EventStreamOptions {
  readonly clock: Clock;
  readonly durationMs: number;
  /** @default there is room for all */
  readonly room?: AnswerRoom;
  /** Called once, however the stream ends. */
  readonly onEnd: () => void;
}

const NOBODY: LiveReadObserver = { longPollBegan() {}, longPollEnded() {}, eventStreamBegan() {}, eventStreamEnded() {} };

interface LiveRead {
  end(): void;
}

/** A live read that was woken. */
interface Woken {
  /** Its turn has come. */
  serve(): void;
}

export class LiveReads {
  readonly #reads = new Set<LiveRead>();
  /** Those that wait for their turn, in the order in which they were woken. */
  readonly #woken: Woken[] = [];
  #isStopping = false;

  constructor(
    /** Beyond it live reads are refused with `unavailable`. */
    readonly countMax: number,
    stopping: AbortSignal,
    private readonly clock: Clock,
    private readonly observer: LiveReadObserver = NOBODY,
  ) {
    if (stopping.aborted) this.#isStopping = true;
    else stopping.addEventListener("abort", () => this.endAll(), { once: true });
  }

  get count(): number {
    return this.#reads.size;
  }

  /** Ends every live read. Event streams that come later end at once, and waits are refused. */
  endAll(): void {
    this.#isStopping = true;
    for (const read of this.#reads) read.end();
  }

  /** Throws `unavailable` while the node stops: whoever asked again at once, as of an answer without data, would do so without end. */
  checkOpen(): void {
    if (this.#isStopping) throw unavailable("the node is stopping");
  }

  /**
   * Runs a wait whose signal aborts when the client leaves or the listener stops, and resolves when it is the client's turn
   * to be answered. Throws as `checkOpen`.
   */
  async wait<T>(clientSignal: AbortSignal, run: (signal: AbortSignal) => Promise<T>): Promise<T> {
    this.checkOpen();
    this.checkRoom();
    const abort = new AbortController();
    const end = () => abort.abort();
    const read: LiveRead = { end };
    this.#reads.add(read);
    this.observer.longPollBegan();
    clientSignal.addEventListener("abort", end, { once: true });
    try {
      if (clientSignal.aborted) end();
      const outcome = await run(abort.signal);
      // So few as fit a turn need none.
      if (this.#reads.size > LIVE_READS_PER_TURN) await new Promise<void>((serve) => this.#takeTurn({ serve }));
      return outcome;
    } finally {
      this.#reads.delete(read);
      this.observer.longPollEnded();
      clientSignal.removeEventListener("abort", end);
    }
  }

  /** The body of an event stream. */
  stream(source: EventSource, options: EventStreamOptions): ReadableStream<Uint8Array> {
    this.checkRoom();
    const stream = new EventStream(source, options, {
      ended: (ended) => {
        if (this.#reads.delete(ended)) this.observer.eventStreamEnded();
      },
      woken: (woken) => this.#takeTurn(woken),
    });
    this.#reads.add(stream);
    this.observer.eventStreamBegan();
    if (this.#isStopping) stream.end();
    return stream.body;
  }

  #takeTurn(woken: Woken): void {
    this.#woken.push(woken);
    if (this.#woken.length === 1) this.clock.soon(() => this.#serveTurn());
  }

  /** Those who are woken meanwhile are the last in the row. */
  #serveTurn(): void {
    const turn = this.#woken.splice(0, LIVE_READS_PER_TURN);
    if (this.#woken.length > 0) this.clock.soon(() => this.#serveTurn());
    for (const woken of turn) woken.serve();
  }

  /** Throws `unavailable` where no more live reads are taken. */
  checkRoom(): void {
    if (this.#reads.size < this.countMax) return;
    throw new PicoError("unavailable", `${this.countMax} live reads are open, which is the limit; try again later`, {
      retryAfterSeconds: 5,
    });
  }
}

interface EventStreamEvents {
  ended(stream: EventStream): void;
  /** It wants its turn: `serve` is to be called. */
  woken(stream: EventStream): void;
}

class EventStream implements LiveRead {
  readonly body: ReadableStream<Uint8Array>;
  readonly #source: EventSource;
  readonly #clock: Clock;
  readonly #onEnd: () => void;
  readonly #wake: () => void;
  /** What a chunk has taken, until it has left: then the next is pulled. */
  #giveBack: GiveBack = null;
  #takenBytes = 0;
  readonly #takeRoom: TakeRoom;
  #roomTimer: Timer | null = null;
  #controller: ReadableStreamDefaultController<Uint8Array> | null = null;
  /**
   * `sent`: the chunk before is on its way, nothing is made. `making`: the source was asked, or will be in
   * this stream's turn. `waiting`: the source has nothing and will wake it, or there is no room.
   */
  #state: "sent" | "making" | "waiting" | "ended" = "sent";
  /** Ends behind the chunk that is being made. */
  #isEnding = false;
  /** When the last chunk had left. */
  #leftMs: number;
  #quietTimer: Timer;

  constructor(source: EventSource, { clock, durationMs, room, onEnd }: EventStreamOptions, events: EventStreamEvents) {
    this.#source = source;
    this.#clock = clock;
    this.#takeRoom = (bytes) => {
      if (this.#state === "ended") throw unavailable("the client has gone");
      if (bytes <= this.#takenBytes) return;
      this.#leave();
      this.#giveBack = room?.take(bytes) ?? null;
      this.#takenBytes = bytes;
    };
    this.#leftMs = clock.monotonicMs();
    // A stalled reader pulls nothing, so its end cannot come from a pull.
    const endTimer = clock.schedule(durationMs, () => this.end());
    this.#quietTimer = clock.schedule(SSE_HEARTBEAT_MS, () => this.#fillQuiet());
    this.#onEnd = () => {
      endTimer.cancel();
      this.#quietTimer.cancel();
      this.#roomTimer?.cancel();
      events.ended(this);
      onEnd();
    };
    this.#wake = () => {
      if (this.#state === "ended") return;
      this.#state = "making";
      events.woken(this);
    };
    this.body = pacedBody({
      start: (controller) => {
        this.#controller = controller;
      },
      pull: () => {
        // While a chunk is being made or waited for it is asked for already.
        if (this.#state === "making" || this.#state === "waiting") return;
        this.#leave();
        this.#leftMs = clock.monotonicMs();
        if (this.#state === "ended") this.#controller?.close();
        else if (!this.#isEnding) this.serve();
      },
      cancel: () => {
        const isMaking = this.#state === "making";
        this.#finish();
        // What is being made is in memory until that is over.
        if (!isMaking) this.#leave();
      },
    });
  }

  /** Ends the stream: now if nothing is being made for it, else behind that. */
  end(): void {
    this.#isEnding = true;
    if (this.#state === "making" || this.#state === "ended") return;
    this.#finish();
    // Of a closed body nobody tells when its last chunk has left: where that takes room, the next pull closes it.
    if (this.#giveBack === null) this.#controller?.close();
  }

  /** Asks the source for the next chunk; there is room for one. */
  serve(): void {
    if (this.#state === "ended") return;
    this.#state = "making";
    try {
      const chunk = this.#source.next(this.#wake, this.#takeRoom);
      if (chunk instanceof Promise) {
        chunk.then((made) => this.#send(made)).catch((error: unknown) => this.#fail(error));
      } else {
        this.#send(chunk);
      }
    } catch (error) {
      this.#fail(error);
    }
  }

  #send(chunk: NextChunk): void {
    if (this.#state === "ended") {
      // The client left while the source was asked.
      if (chunk === "wait") this.#source.stopWaiting();
      this.#leave();
      return;
    }
    // What was taken beforehand for a record that is not there any more.
    if (chunk === "wait" || chunk === null) this.#leave();
    if (chunk === "wait") {
      this.#state = "waiting";
      if (this.#isEnding) this.end();
      return;
    }
    this.#state = "sent";
    // Asks for the next one at once where its reader is not behind.
    if (chunk !== null) this.#controller?.enqueue(chunk);
    if (chunk === null || this.#isEnding) this.end();
  }

  #leave(): void {
    this.#giveBack?.();
    this.#giveBack = null;
    this.#takenBytes = 0;
  }

  /** A comment for each while of silence: it keeps proxies and idle timers from cutting a quiet stream. */
  #fillQuiet(): void {
    if (this.#state === "ended") return;
    const quietMs = this.#state === "sent" ? 0 : this.#clock.monotonicMs() - this.#leftMs;
    const isDue = quietMs >= SSE_HEARTBEAT_MS;
    this.#quietTimer = this.#clock.schedule(isDue ? SSE_HEARTBEAT_MS : SSE_HEARTBEAT_MS - quietMs, () => this.#fillQuiet());
    // The next chunk is asked for already, and goes behind it.
    if (isDue) this.#controller?.enqueue(SSE_COMMENT);
  }

  /** Waits where there was no room, else breaks the stream off. */
  #fail(error: unknown): void {
    if (this.#state !== "ended" && isPicoError(error, "unavailable")) {
      this.#roomTimer = this.#clock.schedule(ANSWER_ROOM_RETRY_MS, this.#wake);
      this.#send("wait");
      return;
    }
    this.#leave();
    if (this.#state === "ended") return;
    this.#finish();
    this.#controller?.error(error);
  }

  #finish(): void {
    if (this.#state === "ended") return;
    if (this.#state === "waiting") this.#source.stopWaiting();
    this.#state = "ended";
    this.#onEnd();
  }
}
