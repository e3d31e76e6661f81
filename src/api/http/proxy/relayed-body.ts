/**
 * Passes the body of an owner's response on to the client, at the client's pace: the owner is not read while the client is behind.
 * The buffered bytes count against the listener's response budget, and the body is aborted if they do not fit.
 */
import type { IncomingMessage } from "node:http";
import type { Release, ResponseBudget } from "../../../domain/memory/response-budget.ts";
import { unavailable } from "../../../lib/errors.ts";
import { breakOff } from "../server/broken-body.ts";
import { pacedBody } from "../server/response-budget.ts";
import { EventBoundary } from "./event-boundary.ts";

const NO_BYTES = Buffer.alloc(0);

export interface RelayEvents {
  /** Bytes arrived, or the client asked for more. */
  onProgress(): void;
  /** Called once, when the body is complete or never will be. */
  onEnd(): void;
}

export class RelayedBody {
  readonly stream: ReadableStream<Uint8Array>;
  readonly #boundary: EventBoundary | null;
  #controller: ReadableStreamDefaultController<Uint8Array> | null = null;
  /** The client has taken everything and waits for more. */
  #isWanted = false;
  #isEndingAtBoundary = false;
  /** The size of the chunk on its way to the client. The runtime holds it until the next pull. */
  #sendingBytes = 0;
  #release: Release = null;

  constructor(
    private readonly source: IncomingMessage,
    private readonly budget: ResponseBudget,
    private readonly events: RelayEvents,
  ) {
    this.#boundary = source.headers["content-type"]?.startsWith("text/event-stream") ? new EventBoundary() : null;
    this.stream = pacedBody({
      start: (controller) => {
        this.#controller = controller;
      },
      pull: () => {
        this.#isWanted = true;
        this.#sendingBytes = 0;
        this.#relay();
      },
      cancel: () => void this.#finish(),
    });
    source.on("readable", () => this.#relay());
    source.on("end", () => this.#relay());
    source.on("error", () => this.abort(unavailable("the connection to the owner was lost")));
  }

  get isEventStream(): boolean {
    return this.#boundary !== null;
  }

  /** The owner is not being read because the client has not taken what was sent. */
  get isBlockedByClient(): boolean {
    return !this.#isWanted;
  }

  /** Ends an event stream cleanly, after the event in progress. */
  endAtEventBoundary(): void {
    this.#isEndingAtBoundary = true;
    this.#relay();
  }

  /** Cuts the client's connection, so that it cannot take the body for complete. */
  abort(error: unknown): void {
    const controller = this.#finish();
    if (controller !== null) breakOff(controller, error);
  }

  #relay(): void {
    if (this.#controller === null) return;
    this.events.onProgress();
    const chunk: Buffer = (this.#isWanted && this.source.read()) || NO_BYTES;
    const endsAfter = this.#isWanted && this.#isEndingAtBoundary ? (this.#boundary?.find(chunk) ?? null) : null;
    const sent = chunk.subarray(0, endsAfter ?? chunk.length);
    this.#sendingBytes += sent.length;
    try {
      this.#release?.();
      this.#release = this.budget.reserve(this.#sendingBytes + this.source.readableLength);
    } catch (error) {
      this.abort(error);
      return;
    }
    if (sent.length > 0) {
      this.#isWanted = false;
      this.#boundary?.advance(sent);
      this.#controller.enqueue(sent);
    } else if (this.#isWanted && (endsAfter === 0 || this.source.readableEnded)) {
      this.#finish()?.close();
    }
  }

  /** Returns the controller the first time, and null afterwards. */
  #finish(): ReadableStreamDefaultController<Uint8Array> | null {
    const controller = this.#controller;
    if (controller === null) return null;
    this.#controller = null;
    this.#release?.();
    // The connection of a complete response is back in the pool, and may be serving another request.
    if (!this.source.readableEnded) this.source.destroy();
    this.events.onEnd();
    return controller;
  }
}
